//! The route of an app's versions with their authors and differences, which Marathon's API lacks.

use axum::Json;
use regency_api::plan::VersionList;
use regency_services::{PathId, view};
use regency_workload::Error;

use super::spawn_on_read_pool;
use super::workload::{RequestContext, WorkloadError};

pub(super) async fn list(request: RequestContext) -> Result<Json<VersionList>, WorkloadError> {
    let app = request.path_value("app");
    let id = PathId::new(app).map_err(|_| Error::unknown("App", app))?;
    request.read_barrier().await?;
    spawn_on_read_pool(move || {
        let catalog = request.cx.services.catalog(&request.cx.consensus);
        Ok(Json(view::plan::versions(
            &catalog,
            catalog.app(&id, &request.rights)?.0,
            &request.rights,
        )))
    })
    .await?
}
