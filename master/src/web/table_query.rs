//! The search, sort and page parameters of a long table in the web UI.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::Query;
use axum::http::Uri;

use crate::query::url::percent_encoded;

/// The search, sort order and page of a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct TableQuery {
    /// Rows have each of these words in one of their columns.
    pub(super) search: String,
    /// Name of the column that the rows are sorted by.
    pub(super) sort: String,
    pub(super) descending: bool,
    /// Counted from 0.
    pub(super) page: usize,
    /// The directory that is listed, which links have to keep; empty for other tables.
    pub(super) path: String,
    /// The application whose apps or jobs are listed; empty for all.
    pub(super) application: String,
    /// Timeout of the search.
    pub(super) timeout: Option<Duration>,
}

impl TableQuery {
    /// Parses a URL query string. Invalid parameters keep their defaults.
    pub(super) fn parse(query: Option<&str>) -> Self {
        let uri = format!("/?{}", query.unwrap_or_default()).parse::<Uri>();
        let parameters = uri
            .ok()
            .and_then(|uri| Query::<BTreeMap<String, String>>::try_from_uri(&uri).ok());
        let mut parameters = parameters
            .map(|Query(parameters)| parameters)
            .unwrap_or_default();
        let mut take = |name: &str| parameters.remove(name).unwrap_or_default();
        let sort = take("sort");
        let page = take("page").parse::<usize>().unwrap_or(1);
        Self {
            search: take("search"),
            application: take("application"),
            descending: sort.starts_with('-'),
            sort: sort.trim_start_matches('-').to_owned(),
            page: page.saturating_sub(1),
            ..Self::default()
        }
    }

    /// Whether this selects the first page, without search or sorting. Only that view gets live updates.
    pub(super) fn is_default(&self) -> bool {
        self.search.is_empty()
            && self.sort.is_empty()
            && self.application.is_empty()
            && self.page == 0
    }

    /// Whether an app or job of this application is listed.
    pub(super) fn admits(&self, application: Option<&str>) -> bool {
        self.application.is_empty() || application == Some(&self.application)
    }

    pub(super) fn is_sorted_by(&self, column: &str) -> bool {
        self.sort.eq_ignore_ascii_case(column)
    }

    /// The parameters that a new search leaves as they are.
    pub(super) fn parameters_kept_by_search(&self) -> impl Iterator<Item = (&'static str, String)> {
        let minus = if self.descending { "-" } else { "" };
        let parameters = [
            ("path", self.path.clone()),
            ("application", self.application.clone()),
            ("sort", format!("{minus}{}", self.sort)),
        ];
        parameters
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
    }

    /// Returns the URL query string, including the question mark.
    pub(super) fn query_string(&self) -> String {
        let search = (!self.search.is_empty()).then(|| ("search", self.search.clone()));
        let page = (self.page > 0).then(|| ("page", (self.page + 1).to_string()));
        let parameters = self.parameters_kept_by_search().chain(search).chain(page);
        let parameters =
            parameters.map(|(name, value)| format!("{name}={}", percent_encoded(&value)));
        format!("?{}", parameters.collect::<Vec<_>>().join("&"))
    }

    /// Returns the query for the same table without search or sorting.
    pub(super) fn reset(&self) -> Self {
        Self {
            path: self.path.clone(),
            application: self.application.clone(),
            ..Self::default()
        }
    }

    /// Returns this query sorted by a column, reversing the direction if it is already sorted by that column.
    pub(super) fn sorted_by(&self, column: &str) -> Self {
        Self {
            descending: self.is_sorted_by(column) && !self.descending,
            sort: column.to_owned(),
            page: 0,
            ..self.clone()
        }
    }

    pub(super) fn at_page(&self, page: usize) -> Self {
        Self {
            page,
            ..self.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_is_read_as_it_was_written() {
        let table_query = TableQuery {
            search: "a b&c=é".to_owned(),
            sort: "Host".to_owned(),
            descending: true,
            page: 2,
            ..TableQuery::default()
        };
        assert_eq!(
            TableQuery::parse(table_query.query_string().strip_prefix('?')),
            table_query
        );
        let reversed = table_query.sorted_by("Host");
        assert_eq!((reversed.descending, reversed.page), (false, 0));
        for query in [None, Some(""), Some("page=x&sort=-"), Some("page=0&%ff")] {
            let read = TableQuery::parse(query);
            assert_eq!((read.search.as_str(), read.page), ("", 0), "{query:?}");
        }
    }
}
