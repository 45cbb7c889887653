//! The config files and members of an instance, as its agent gets them.

use regency_wire::v1::{TaskExtension, task_extension};
use regency_workload::template::file_extension;

use crate::app::{App, Member};

/// `None` for an app that has neither.
pub(super) fn extension(app: &App) -> Option<Box<TaskExtension>> {
    let member = |member: &Member, is_sidecar, [cpus, mem]: [f64; 2]| task_extension::Member {
        name: member.name.clone(),
        sidecar: Some(is_sidecar),
        command: member
            .command(app)
            .command_info(member.env.clone().unwrap_or_default()),
        image: member.image.clone(),
        cpus,
        mem,
    };
    let steps = app.init.iter().map(|it| {
        member(
            it,
            false,
            [it.cpus.unwrap_or(app.cpus), it.mem.unwrap_or(app.mem)],
        )
    });
    let sidecars = app
        .sidecars
        .iter()
        .map(|it| member(it, true, it.sidecar_amounts()));
    let members: Vec<_> = steps.chain(sidecars).collect();
    (!members.is_empty() || !app.files.is_empty()).then(|| {
        Box::new(TaskExtension {
            members,
            cpus: Some(app.cpus),
            mem: Some(app.mem),
            ..file_extension(&app.files)
        })
    })
}

/// The limit of cpus or mem of a whole instance, given that of its main task. The masters refuse one below its request.
pub(super) fn instance_limit(app: &App, resource: &str, main: f64) -> f64 {
    let index = usize::from(resource == "mem");
    let sidecars = app.sidecars.iter().map(|it| it.sidecar_amounts()[index]);
    (main + sidecars.sum::<f64>()).max(app.instance_amounts()[index])
}
