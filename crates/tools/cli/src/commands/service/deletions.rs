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
    // An app is deleted implicitly if the user did not name it.
    let ids = deletions.iter().map(|it| it.id.clone());
    let implicit_deletions: Vec<_> = ids
        .filter(|id| named_app.is_none_or(|it| it.trim_matches('/') != id.trim_matches('/')))
        .collect();
    let n_implicit_deletions = implicit_deletions.len();
    if n_implicit_deletions > 0 {
        let cause = match named_app {
            Some(_) => "the same deployment created",
            // A file that defines a group of apps replaces the whole group, which deletes the apps that it omits.
            None => "the group leaves out",
        };
        writeln!(
            std::io::stderr(),
            "deleting {n_implicit_deletions} app(s) that {cause}: {}",
            abridged(implicit_deletions).join(", ")
        )?;
    }
    for line in abridged(deletions.iter().flat_map(volume_effects).collect()) {
        writeln!(std::io::stderr(), "{line}")?;
    }
    let destroys = |plan: &ChangePlan| !plan.volumes.destroyed.is_empty();
    let destroys_data = deletions.iter().any(destroys);
    let deletes_other_app = n_implicit_deletions > 0 && named_app.is_some();
    if destroys_data || deletes_other_app {
        confirmation.confirm("Continue?")?;
    } else if !deletions.is_empty()
        && confirmation.is_interactive()
        && !api.supports_volume_list().await?
    {
        // Masters before 0.4.0 name no volumes in their plans, so `destroys_data` is false even if data is lost.
        confirmation
            .confirm("These masters destroy the volumes of every app that is deleted. Continue?")?;
    }
    Ok(())
}

fn abridged(mut items: Vec<String>) -> Vec<String> {
    if items.len() > LISTED_MAX {
        let n_more = items.drain(LISTED_MAX..).len();
        items.push(format!("and {n_more} more"));
    }
    items
}
