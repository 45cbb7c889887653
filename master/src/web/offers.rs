//! The web page of outstanding offers.

use std::sync::Arc;

use maud::{Markup, html};
use regency_resources::Quantities;
use regency_state::model::Offer;

use super::column::Column;
use super::fragments::{agent_link, framework_link, quantities, short_id};
use super::page_context::PageContext;
use super::table::paginated_table;
use super::table_query::TableQuery;

struct OfferRow<'a> {
    id: String,
    offer: &'a Arc<Offer>,
    framework: &'a str,
    host: &'a str,
    amounts: Quantities,
}

pub(super) fn page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let state = context.state();
    let cluster = state.cluster();
    let rows = state.offers().map(|offer| OfferRow {
        id: cluster.map_or_else(String::new, |cluster| cluster.offer_id(offer.id)),
        offer,
        amounts: quantities(&offer.resources),
        framework: state
            .framework(&offer.framework)
            .map_or("", |it| &it.spec.name),
        host: state.agent(&offer.agent).map_or("", |it| &it.spec.hostname),
    });
    let mut columns = vec![
        Column::text("ID", |row: &OfferRow<'_>| row.id.clone())
            .rendered_by(|row| short_id(&row.id)),
        Column::text("Role", |row: &OfferRow<'_>| row.offer.role.clone()),
        Column::text("Framework", |row: &OfferRow<'_>| row.framework.to_owned())
            .rendered_by(|row| framework_link(&row.offer.framework, row.framework)),
        Column::text("Host", |row: &OfferRow<'_>| row.host.to_owned())
            .rendered_by(|row| agent_link(row.offer.agent.as_str(), row.host)),
    ];
    columns.extend(Column::<OfferRow<'_>>::amounts(|row| &row.amounts));
    columns.push(Column::time("Made", |row| Some(row.offer.created_at)));
    html! {
        h1 { "Offers" }
        (paginated_table("offers", &columns, rows.collect(), table_query))
    }
}
