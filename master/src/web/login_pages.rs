//! The pages of a login. Anybody may see them, so they show nothing of the cluster.

use axum::body::Body;
use axum::http::{Response, StatusCode};
use maud::{DOCTYPE, Markup, html};
use regency_auth::Caller;

use super::layout::{BASE_POLICY, response_with_policy};
use super::login::{LOGOUT, PATH, STYLE};

pub(super) fn page(code: StatusCode, title: &str, main: &Markup) -> Response<Body> {
    let document = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " – Regency" }
                link rel="stylesheet" href=(STYLE);
            }
            body { main { h1 { (title) } (main) } }
        }
    };
    response_with_policy(code, document, BASE_POLICY)
}

/// Buttons, each with its label and its address. They are links, since no form may lead to another site.
pub(super) fn choices(links: impl Iterator<Item = (String, String)>) -> Markup {
    html! { p.buttons { @for (label, address) in links { a.button href=(address) { (label) } } } }
}

pub(super) fn failure(code: StatusCode, message: &str) -> Response<Body> {
    let main = html! {
        p.note.bad { (message) }
        p { a.button href=(PATH) { "Try again" } }
    };
    page(code, "Not logged in", &main)
}

/// The visitor's principal and the way out, or the way in, for the header of every page.
pub(super) fn account(caller: &Caller) -> Markup {
    html! {
        @if caller.can_log_in_on_pages() {
            @if let (Some(principal), Some(_)) = (caller.principal(), caller.issued_token()) {
                form.account method="post" action=(LOGOUT) { (principal) " " button { "Log out" } }
            } @else {
                a.account href=(PATH) { "Log in" }
            }
        }
    }
}
