//! The runbooks of `deploy/runbooks` as pages, so that a problem links to the text of the release that lists it.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use include_dir::{Dir, include_dir};
use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::fragments::clip_name;
use super::page_context::PageContext;
use super::visitor::Visitor;
use super::{WebState, layout};

static RUNBOOKS: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/../deploy/runbooks");

fn markdown(name: &str) -> Option<&'static str> {
    RUNBOOKS.get_file(format!("{name}.md"))?.contents_utf8()
}

/// The name of a runbook, as a link if this release has it.
pub(super) fn link(name: &str) -> Markup {
    html! {
        @if markdown(name).is_some() { a href={ "/ui/runbooks/" (name) } { code { (name) } } }
        @else { code { (clip_name(name)) } }
    }
}

pub(super) async fn show(
    State(web_state): State<WebState>,
    Path(name): Path<String>,
    visitor: Visitor,
) -> Response {
    let context = PageContext::for_visitor(&web_state.cx, &visitor).await;
    // Runbooks link to each other by their file names.
    let name = name.trim_end_matches(".md");
    match markdown(name) {
        Some(text) => layout::static_page(
            &context,
            StatusCode::OK,
            &format!("Runbook {name}"),
            &render(text),
        ),
        None => layout::error(&context, StatusCode::NOT_FOUND, "There is no such runbook."),
    }
}

/// The manual is not part of the program, so a link into it becomes its text and the path of its page.
fn render(text: &str) -> Markup {
    let mut manual_page = None;
    let events = Parser::new_ext(text, Options::ENABLE_TABLES).filter_map(|event| match event {
        Event::Start(Tag::Link { ref dest_url, .. }) if dest_url.starts_with("../") => {
            let path = dest_url
                .strip_prefix("../../")
                .map_or_else(|| dest_url.replacen("..", "deploy", 1), str::to_owned);
            manual_page = Some(format!(" ({path})"));
            None
        }
        Event::End(TagEnd::Link) => Some(
            manual_page
                .take()
                .map_or(event, |it| Event::Text(it.into())),
        ),
        _ => Some(event),
    });
    let mut body = String::new();
    pulldown_cmark::html::push_html(&mut body, events);
    html! { article.runbook { (PreEscaped(body)) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_link_of_every_runbook_leads_to_a_runbook() {
        let mut n_links = 0;
        for file in RUNBOOKS.files() {
            let page = render(file.contents_utf8().expect("text")).0;
            for rest in page.split("href=\"").skip(1) {
                let target = rest.split(['"', '#']).next().expect("a part");
                let is_found =
                    target.is_empty() || markdown(target.trim_end_matches(".md")).is_some();
                assert!(is_found, "{} links to {target}", file.path().display());
                n_links += 1;
            }
        }
        assert!(n_links > 100, "{n_links}");
    }

    #[test]
    fn a_name_of_a_later_release_stays_text() {
        assert_eq!(link("<x>").0, "<code>&lt;x&gt;</code>");
        assert!(link("no-leader").0.contains("/ui/runbooks/no-leader"));
    }
}
