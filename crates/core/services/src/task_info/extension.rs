//! The config files and members of an instance, as its agent gets them.
//!
//! *Members* are the processes beside the main task: `init` steps, which run before it, and sidecars, which run with
//! it. Mesos has no fields for them or for files, so they go into Regency's extension of `TaskInfo`.

use regency_wire::v1::{TaskExtension, task_extension};
use regency_workload::template::file_extension;

use crate::app::{App, Member};

/// The positions of cpus and mem in the arrays that `sidecar_amounts` and `instance_amounts` return.
const CPUS_INDEX: usize = 0;
const MEM_INDEX: usize = 1;

/// The extension of an app's tasks; `None` if it has neither files, members nor `expand`.
pub(super) fn extension(app: &App) -> Option<Box<TaskExtension>> {
    let to_protobuf = |member: &Member, is_sidecar, [cpus, mem]: [f64; 2]| task_extension::Member {
        name: member.name.clone(),
        sidecar: Some(is_sidecar),
        command: member
            .command(app)
            .command_info(member.env.clone().unwrap_or_default()),
        image: member.image.clone(),
        cpus,
        mem,
    };
    let steps = app.init.iter().map(|step| {
        let is_sidecar = false;
        let amounts = [step.cpus.unwrap_or(app.cpus), step.mem.unwrap_or(app.mem)];
        to_protobuf(step, is_sidecar, amounts)
    });
    let sidecars = app.sidecars.iter().map(|sidecar| {
        let is_sidecar = true;
        to_protobuf(sidecar, is_sidecar, sidecar.sidecar_amounts())
    });
    let members: Vec<_> = steps.chain(sidecars).collect();
    let expanded = app
        .expand
        .then(|| app.env.templates().map(|(name, _)| name.clone()).collect());
    (!members.is_empty() || !app.files.is_empty() || app.expand).then(|| {
        Box::new(TaskExtension {
            members,
            cpus: Some(app.cpus),
            mem: Some(app.mem),
            ..file_extension(&app.files, expanded)
        })
    })
}

/// The limit of cpus or mem of a whole instance: `main`, the limit of its main task, plus its sidecars. It is at
/// least what the instance requests, since the masters refuse a lower limit.
pub(super) fn instance_limit(app: &App, resource: &str, main: f64) -> f64 {
    // The validation of apps allows limits only for cpus and mem.
    let index = match resource {
        "mem" => MEM_INDEX,
        _ => CPUS_INDEX,
    };
    let sidecars = app.sidecars.iter().map(|it| it.sidecar_amounts()[index]);
    (main + sidecars.sum::<f64>()).max(app.instance_amounts()[index])
}
