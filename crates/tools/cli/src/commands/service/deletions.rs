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

/// Fails if a change would be refused. Prints the volumes that are concerned and the deleted apps other than `named_app`, and
/// asks before data is destroyed, or a command for one app deletes another.
pub(crate) async fn confirm(
    changes: &[DeploymentRequest],
    named_app: Option<&str>,
    flags: &DeployFlags,
    confirmation: ConfirmationFlags,
) -> anyhow::Result<()> {
    if matches!(changes, [change] if !change.may_delete()) {
        return Ok(());
    }
    let api = MarathonClient::connect(&flags.common.masters).await?;
    let mut deletions = Vec::new();
    for change in changes {
        deletions.extend(api.dry_run_for_deletions(change, flags.force).await?);
    }
    let ids = deletions.iter().map(|it| it.id.clone());
    let others: Vec<_> = ids
        .filter(|id| named_app.is_none_or(|it| it.trim_matches('/') != id.trim_matches('/')))
        .collect();
    let n_others = others.len();
    if n_others > 0 {
        let cause = match named_app {
            Some(_) => "the same deployment created",
            None => "the group leaves out",
        };
        writeln!(
            std::io::stderr(),
            "deleting {n_others} app(s) that {cause}: {}",
            abridged(others).join(", ")
        )?;
    }
    for line in abridged(deletions.iter().flat_map(volume_effects).collect()) {
        writeln!(std::io::stderr(), "{line}")?;
    }
    let destroys = |plan: &ChangePlan| !plan.volumes.destroyed.is_empty();
    let destroys_data = deletions.iter().any(destroys);
    let deletes_other_app = n_others > 0 && named_app.is_some();
    if destroys_data || deletes_other_app {
        confirmation.confirm("Continue?")?;
    } else if !deletions.is_empty()
        && confirmation.is_interactive()
        && !api.supports_volume_list().await?
    {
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
