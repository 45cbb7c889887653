//! `GET /traefik`: the document for Traefik's HTTP provider, rendered at most once for each change.

use std::sync::Arc;

use axum::response::IntoResponse;
use bytes::Bytes;

use super::context::{JSON, SharedContext, Unavailable};
use crate::routes;

pub(super) async fn document(context: SharedContext) -> Result<impl IntoResponse, Unavailable> {
    let mut cache = Arc::clone(&context.traefik_cache).lock_owned().await;
    let table = context.table()?;
    if let Some((revision, document)) = &*cache
        && *revision == table.revision
    {
        return Ok((JSON, document.clone()));
    }
    // The rendering thread owns the lock, because it continues if the client disconnects.
    let rendering = tokio::task::spawn_blocking(move || {
        let document = Bytes::from(routes::render(&table));
        *cache = Some((table.revision, document.clone()));
        document
    });
    Ok((JSON, rendering.await?))
}
