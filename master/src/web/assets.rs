//! Static assets of the web UI: style sheet, scripts and icon, under names that contain a hash of their content.

use std::sync::LazyLock;

use axum::body::Body;
use axum::extract::Path;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse as _;
use xxhash_rust::xxh3::xxh3_64;

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

pub(super) static STYLE: LazyLock<Asset> = LazyLock::new(|| {
    Asset::new(
        "style.css",
        "text/css; charset=utf-8",
        include_str!("assets/style.css"),
    )
});
pub(super) static ICON: LazyLock<Asset> =
    LazyLock::new(|| Asset::new("icon.svg", "image/svg+xml", include_str!("assets/icon.svg")));
/// The script of each tab.
pub(super) static SCRIPT: LazyLock<Asset> = LazyLock::new(|| {
    let parts = concat!(
        include_str!("assets/morph.js"),
        include_str!("assets/live.js"),
        include_str!("assets/follow.js")
    );
    Asset::new("page.js", JAVASCRIPT, parts)
});
pub(super) static TERMINAL: LazyLock<Asset> = LazyLock::new(|| {
    Asset::new(
        "terminal.js",
        JAVASCRIPT,
        include_str!("assets/terminal.js"),
    )
});
/// The worker that all tabs share.
pub(super) static WORKER: LazyLock<Asset> =
    LazyLock::new(|| Asset::new("stream.js", JAVASCRIPT, include_str!("assets/stream.js")));

/// A file that is part of the program.
#[derive(Debug)]
pub(super) struct Asset {
    name: String,
    content_type: &'static str,
    content: &'static str,
}

impl Asset {
    fn new(file: &str, content_type: &'static str, content: &'static str) -> Self {
        let name = format!("{:016x}-{file}", xxh3_64(content.as_bytes()));
        Self {
            name,
            content_type,
            content,
        }
    }

    /// Returns the asset's URL path.
    pub(super) fn path(&self) -> String {
        format!("/ui/assets/{}", self.name)
    }
}

/// Serves an asset. Browsers may cache it forever, because its name changes with its content.
pub(super) async fn asset(Path(name): Path<String>) -> Response<Body> {
    let mut all = [&STYLE, &ICON, &SCRIPT, &TERMINAL, &WORKER].into_iter();
    let Some(asset) = all.find(|asset| asset.name == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let headers = [
        (CONTENT_TYPE, asset.content_type),
        (CACHE_CONTROL, "public, max-age=31536000, immutable"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, asset.content).into_response()
}

/// Serves the style sheet to the pages of a login, whose visitor may read nothing else.
pub(super) async fn style() -> Response<Body> {
    ([(CONTENT_TYPE, STYLE.content_type)], STYLE.content).into_response()
}
