//! The preview of what `regency service` is about to delete.

use std::io::Write as _;

use regency_api::plan::ChangePlan;

use super::api::MarathonClient;
use super::deploy::DeployFlags;
use super::deployment_request::DeploymentRequest;
use crate::commands::confirmation::ConfirmationFlags;
use crate::commands::plan::volume_effects;

/// Most apps, and most volumes, that are named.
const LISTED_MAX: usize = 20;

/// Prints what `changes` would delete, and asks the user before data is destroyed. Fails if a change would be refused.
///
/// `named_app` is the app of a removal or rollback, and `None` when a file is applied. A rollback also deletes the
/// other apps that the undone deployment created, and the user is asked about that too.
pub(crate) async fn confirm(
    changes: &[DeploymentRequest],
    named_app: Option<&str>,
    flags: &DeployFlags,
    confirmation: ConfirmationFlags,
) -> anyhow::Result<()> {
    // A single change that cannot delete anything needs no dry run. Several changes always get one; otherwise the first
    // could be made although a later one is refused.
    let is_single_harmless_change = matches!(changes, [change] if !change.may_delete());
    if is_single_harmless_change {
        return Ok(());
    }
    let api = MarathonClient::connect(&flags.common.masters).await?;
    let mut deletions = Vec::new();
    for change in changes {
        deletions.extend(api.dry_run_for_deletions(change, flags.force).await?);
    }
    let other_apps = ids_except(&deletions, named_app);
    let deletes_other_app = named_app.is_some() && !other_apps.is_empty();
    print_implicit_deletions(other_apps, named_app)?;
    for line in abridged(deletions.iter().flat_map(volume_effects).collect()) {
        writeln!(std::io::stderr(), "{line}")?;
    }
    let destroys = |plan: &ChangePlan| !plan.volumes.destroyed.is_empty();
    let destroys_data = deletions.iter().any(destroys);
    if destroys_data || deletes_other_app {
        confirmation.confirm("Continue?")?;
    }
    Ok(())
}

fn ids_except(deletions: &[ChangePlan], named_app: Option<&str>) -> Vec<String> {
    let ids = deletions.iter().map(|it| it.id.clone());
    ids.filter(|id| named_app.is_none_or(|it| it.trim_matches('/') != id.trim_matches('/')))
        .collect()
}

fn print_implicit_deletions(apps: Vec<String>, named_app: Option<&str>) -> std::io::Result<()> {
    if apps.is_empty() {
        return Ok(());
    }
    let cause = match named_app {
        Some(_) => "the same deployment created",
        // A file that defines a group of apps replaces the whole group, which deletes the apps that it omits.
        None => "the group leaves out",
    };
    let n_apps = apps.len();
    let list = abridged(apps).join(", ");
    writeln!(
        std::io::stderr(),
        "deleting {n_apps} app(s) that {cause}: {list}"
    )
}

fn abridged(mut items: Vec<String>) -> Vec<String> {
    if items.len() > LISTED_MAX {
        let n_more = items.drain(LISTED_MAX..).len();
        items.push(format!("and {n_more} more"));
    }
    items
}
