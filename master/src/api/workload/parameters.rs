//! Query parameters of requests.

use axum::extract::Query;
use axum::http::Uri;
use regency_workload::Error;

#[derive(Debug, Clone)]
pub(in crate::api) struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(in crate::api) fn from_uri(uri: &Uri) -> Result<Self, Error> {
        let Query(pairs) =
            Query::try_from_uri(uri).map_err(|error| Error::Parameter(error.body_text()))?;
        Ok(Self(pairs))
    }

    pub(in crate::api) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.trim_end_matches("[]"))
    }

    /// Each value of a parameter that may be repeated.
    pub(in crate::api) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self
            .0
            .iter()
            .filter(move |(key, _)| key.trim_end_matches("[]") == name);
        named.map(|(_, value)| value.as_str())
    }

    /// The first value of a parameter that is not empty.
    pub(in crate::api) fn text(&self, name: &str) -> Option<String> {
        self.all(name)
            .find(|value| !value.is_empty())
            .map(str::to_owned)
    }

    /// Whether the request is a dry run. `plan` without `dryRun` is refused, so that a preview never makes the
    /// change.
    pub(in crate::api) fn is_dry_run(&self) -> Result<bool, Error> {
        let is_dry_run = self.bool_or("dryRun", false)?;
        let wants_plan = self.bool_or("plan", false)?;
        if wants_plan && !is_dry_run {
            return Err(Error::invalid("plan", "needs dryRun=true"));
        }
        Ok(is_dry_run)
    }

    /// A boolean parameter, case-insensitive because Python writes `True`.
    pub(in crate::api) fn bool_or(&self, name: &str, default: bool) -> Result<bool, Error> {
        self.text(name).map_or(Ok(default), |value| {
            let invalid =
                |_| Error::Parameter(format!("'{name}' is '{value}'; expected true or false"));
            value.to_lowercase().parse().map_err(invalid)
        })
    }
}
