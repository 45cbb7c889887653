//! The rules that map the claims of a verified token to a principal.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use super::{Provider, SignOn};

/// Claims that say nothing about the holder. All repositories of GitHub share an issuer, and choose their audience.
const GENERAL_CLAIMS: [&str; 3] = ["iss", "aud", "azp"];
const PRINCIPAL_BYTES_MAX: usize = 200;

/// The tokens of one provider that get one principal.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoginRule {
    provider: String,
    /// By default, the clients of the provider.
    audience: Option<String>,
    /// By name or JSON pointer, the value that a claim must have or contain, or a list of such values.
    claims: BTreeMap<String, Value>,
    /// The principal.
    pub principal: String,
    /// The lifetime of the cluster's token.
    #[serde(default = "hour")]
    pub ttl_seconds: u32,
    /// The most tokens that this principal has from logins at this provider.
    #[serde(default = "hundred")]
    pub tokens_max: usize,
}

const fn hour() -> u32 {
    3600
}

const fn hundred() -> usize {
    100
}

/// The reason why a valid token gets no principal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuleMismatch {
    /// Names what the nearest rule objects to, but not what it wants.
    #[error("no rule of --sign-on accepts the token: {0}")]
    NoRule(String),
    /// The holder must choose one of these.
    #[error("the token may be one of several principals: {}; choose one", .0.join(", "))]
    Ambiguous(Vec<String>),
    /// The holder has chosen another than these.
    #[error("the token cannot be that principal, only: {}", .0.join(", "))]
    OtherPrincipal(Vec<String>),
}

/// The scalars of a claim or a condition as texts, since GitHub has its numbers in quotes.
fn texts(value: &Value) -> impl Iterator<Item = String> {
    let values = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    values.iter().filter_map(|it| match it {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(it.to_string()),
        _ => None,
    })
}

impl LoginRule {
    pub(super) fn check(&self, providers: &[Provider]) -> Result<(), String> {
        let Some(provider) = providers.iter().find(|it| it.name == self.provider) else {
            return Err(format!(
                "provider is {:?}, which is not among the providers",
                self.provider
            ));
        };
        if self.audiences(provider).iter().all(|it| it.is_empty()) {
            return Err("audience is needed, since its provider has no client_id".to_owned());
        }
        if self
            .claims
            .keys()
            .all(|name| GENERAL_CLAIMS.contains(&name.trim_start_matches('/')))
        {
            return Err("claims must name the holder, such as by groups or repository_id; otherwise every user of the provider could log in".to_owned());
        }
        for (name, wanted) in &self.claims {
            let n_values = wanted.as_array().map_or(1, Vec::len);
            if n_values == 0 || texts(wanted).filter(|it| !it.is_empty()).count() < n_values {
                return Err(format!(
                    "claims.{name} is {wanted}; expected a text that is not empty, a number, a boolean, or a list of them"
                ));
            }
        }
        let name = &self.principal;
        if name.is_empty()
            || name.len() > PRINCIPAL_BYTES_MAX
            || name.trim() != name
            || name.contains(char::is_control)
        {
            return Err(format!(
                "principal is {name:?}; expected a name of up to {PRINCIPAL_BYTES_MAX} bytes, without blanks around it"
            ));
        }
        if self.ttl_seconds == 0 || self.tokens_max == 0 {
            return Err("ttl_seconds or tokens_max is 0".to_owned());
        }
        Ok(())
    }

    fn audiences<'a>(&'a self, provider: &'a Provider) -> Vec<&'a str> {
        match &self.audience {
            Some(audience) => vec![audience],
            None => provider.client_ids().collect(),
        }
    }

    /// A sentence for each claim that it does not accept.
    fn objections(&self, provider: &Provider, claims: &Value) -> Vec<String> {
        let audiences = Value::from(self.audiences(provider));
        let conditions = self
            .claims
            .iter()
            .map(|(name, wanted)| (name.as_str(), wanted));
        let objections = conditions
            .chain([("aud", &audiences)])
            .filter_map(|(name, wanted)| {
                let found = if name.starts_with('/') {
                    claims.pointer(name)
                } else {
                    claims.get(name)
                };
                let Some(found) = found else {
                    return Some(format!("it lacks the claim '{name}'"));
                };
                let is_accepted = texts(found).any(|text| texts(wanted).any(|it| it == text));
                (!is_accepted).then(|| format!("its claim '{name}' is {:.200}", found.to_string()))
            });
        objections.collect()
    }
}

impl SignOn {
    fn rules_of<'a>(&'a self, provider: &Provider) -> impl Iterator<Item = &'a LoginRule> {
        self.rules
            .iter()
            .filter(move |it| it.provider == provider.name)
    }

    /// The audiences that any rule for a provider accepts.
    #[must_use]
    pub fn audiences<'a>(&'a self, provider: &'a Provider) -> Vec<&'a str> {
        self.rules_of(provider)
            .flat_map(|it| it.audiences(provider))
            .collect()
    }

    /// The first rule that accepts the claims of a verified token, among those for the `chosen` principal.
    ///
    /// # Errors
    /// If there is none, or the holder must choose.
    pub fn rule_for(
        &self,
        provider: &Provider,
        claims: &Value,
        chosen: Option<&str>,
    ) -> Result<&LoginRule, RuleMismatch> {
        let verdicts = self
            .rules_of(provider)
            .map(|rule| (rule, rule.objections(provider, claims)));
        let (accepting, refusing): (Vec<_>, Vec<_>) =
            verdicts.partition(|(_, objections)| objections.is_empty());
        let mut principals =
            Vec::from_iter(accepting.iter().map(|(rule, _)| rule.principal.clone()));
        principals.sort();
        principals.dedup();
        if principals.is_empty() {
            let nearest = refusing
                .into_iter()
                .map(|(_, objections)| objections)
                .min_by_key(Vec::len);
            return Err(RuleMismatch::NoRule(
                nearest.unwrap_or_default().join(", and "),
            ));
        }
        if chosen.is_none() && principals.len() > 1 {
            return Err(RuleMismatch::Ambiguous(principals));
        }
        let mut rules = accepting.into_iter().map(|(rule, _)| rule);
        let rule = rules.find(|rule| chosen.is_none_or(|name| name == rule.principal));
        rule.ok_or(RuleMismatch::OtherPrincipal(principals))
    }
}
