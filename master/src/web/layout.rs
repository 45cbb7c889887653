//! The common layout of web pages: head, navigation, the cluster's status line, and a content security policy that
//! allows only our own scripts.

use axum::body::Body;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderValue, Response, StatusCode};
use maud::{DOCTYPE, Markup, html};

use super::assets::{ICON, SCRIPT, STYLE, WORKER};
use super::fragments::duration_text;
use super::login_pages;
use super::page::Page;
use super::page_context::{PageContext, StatusLine};

/// The message both for an object that does not exist and for one that the visitor may not see.
pub(super) const NOT_FOUND_MESSAGE: &str =
    "It was removed, this master has not heard of it yet, or you are not allowed to see it.";

/// The content security policy of a page that connects to no other master.
pub(super) const BASE_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; \
    form-action 'self'; frame-ancestors 'none'; base-uri 'none'; connect-src 'self'";

/// A page. If it `is_live`, `main` is replaced when it changes; `static_part` below it stays as it is.
pub(super) fn full_page(
    context: &PageContext,
    page: &Page,
    is_live: bool,
    main: &Markup,
    static_part: &Markup,
) -> Response<Body> {
    // The script `live.js` keeps `#news` up to date with the page that `data-page` names.
    let main =
        html! { div #news data-page=[is_live.then(|| page.path())] { (main) } (static_part) };
    html_response(
        context,
        StatusCode::OK,
        document(context, Some(&page.section()), &page.title(), &main),
    )
}

/// A page that gets no updates.
pub(super) fn static_page(
    context: &PageContext,
    code: StatusCode,
    title: &str,
    main: &Markup,
) -> Response<Body> {
    html_response(context, code, document(context, None, title, main))
}

/// Returns an error page that explains why the requested page is unavailable.
pub(super) fn error(context: &PageContext, code: StatusCode, message: &str) -> Response<Body> {
    let reason = code.canonical_reason().unwrap_or_default();
    static_page(context, code, reason, &notice(reason, message))
}

pub(super) fn notice(title: &str, message: &str) -> Markup {
    html! { h1 { (title) } p.note { (message) } }
}

/// The HTML document around `main`. `section` is the entry of the navigation bar that is marked as current.
fn document(context: &PageContext, section: Option<&Page>, title: &str, main: &Markup) -> Markup {
    let cluster = context.identity.cluster.as_deref().unwrap_or("Regency");
    let age = context.status_line.age;
    let navigation = Page::NAVIGATION
        .into_iter()
        .filter(|(page, _)| context.has_peers || *page != Page::Clusters);
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " – " (cluster) }
                link rel="icon" href=(ICON.path());
                link rel="stylesheet" href=(STYLE.path());
                script src=(SCRIPT.path()) defer {}
            }
            body data-worker=(WORKER.path()) data-now=(context.local.now.0) {
                header {
                    a.skip.button href="#main" { "Skip to content" }
                    span.brand { img src=(ICON.path()) alt="" width="24" height="24"; (cluster) }
                    nav aria-label="Pages" {
                        @for (page, name) in navigation {
                            a href=(page.path()) aria-current=[(section == Some(&page)).then_some("page")] { (name) }
                        }
                    }
                    div.status-line {
                        (status_line(&context.status_line))
                        span #age data-ms=[age.map(|age| age.as_millis())] {
                            @if let Some(age) = age { (duration_text(age)) " old" } @else { "age unknown" }
                        }
                        button #pause hidden { "Pause" }
                        (login_pages::account(&context.rights.0))
                    }
                }
                main #main tabindex="-1" {
                    p #lost .note.bad hidden role="alert" { "This master does not answer. Looking for another one…" }
                    (main)
                }
                footer {
                    span { "Regency " (context.identity.version) ", as master " (context.status.node) " sees it." }
                    a href="/ui/api" { "HTTP API" }
                    @if context.is_filtered { span { "ACLs may hide parts of the cluster from you." } }
                    @if context.other_masters().next().is_some() {
                        span #others { "Other masters:" @for address in context.other_masters() { " " a href={ "//" (address) "/ui" } { (address) } } }
                    }
                }
            }
        }
    }
}

/// The status line of every page: the leader, and whether writes are possible.
pub(super) fn status_line(status_line: &StatusLine) -> Markup {
    html! {
        p #state role="status" {
            @match (&status_line.leader, &status_line.outage) {
                (None, _) => strong.bad {
                    @if let Some(leader) = status_line.out_of_touch_leader { "Cut off from the leader, master " (leader) } @else { "No leader" }
                },
                (Some(_), Some(message)) => strong.bad { "No writes: " (message) },
                (Some(leader), None) => { "Leader: " strong title=(leader.hostname) { "master " (leader.node) } }
            }
        }
    }
}

fn html_response(context: &PageContext, code: StatusCode, markup: Markup) -> Response<Body> {
    response_with_policy(code, markup, &content_security_policy(context))
}

pub(super) fn response_with_policy(
    code: StatusCode,
    markup: Markup,
    policy: &str,
) -> Response<Body> {
    let mut response = Response::new(Body::from(markup.into_string()));
    *response.status_mut() = code;
    let headers = response.headers_mut();
    let constant_headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CACHE_CONTROL, "no-store"),
        (REFERRER_POLICY, "same-origin"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    for (name, value) in constant_headers {
        headers.insert(name, HeaderValue::from_static(value));
    }
    if let Ok(policy) = HeaderValue::from_str(policy) {
        headers.insert(CONTENT_SECURITY_POLICY, policy);
    }
    response
}

/// Returns the content security policy. It allows connections to other masters, which the browser probes when this
/// master is unreachable.
fn content_security_policy(context: &PageContext) -> String {
    let mut policy = BASE_POLICY.to_owned();
    // Host names come from the flags of masters, and one with a space or `;` would change the policy. They need no
    // scheme, since that of the page applies.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
    for address in context
        .other_masters()
        .filter(|address| address.chars().all(is_plain))
    {
        policy.push_str(&format!(" {address}"));
    }
    policy
}
