//! The route that lists persistent volumes.

use axum::Json;
use regency_api::volumes::VolumeList;
use regency_auth::Action;
use regency_services::view;

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError};

pub(super) async fn list(request: RequestContext) -> Result<Json<VolumeList>, WorkloadError> {
    request.read_barrier().await?;
    let list = spawn_on_read_pool(move || {
        let RequestContext { cx, rights, .. } = &request;
        let state = cx.consensus.state().get().state.clone();
        let may_view_role = |role: &str| rights.0.may(Action::ViewRoles, Some(role));
        view::volume::list(
            &cx.services.catalog(&cx.consensus),
            &state,
            rights,
            &may_view_role,
        )
    });
    Ok(Json(list.await?))
}
