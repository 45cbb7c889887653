//! A file of definitions, as the request that makes it true.

use std::path::Path;

use anyhow::{Context as _, bail};
use http::Method;
use serde_json::Value;

use super::api::{Change, path};

pub(super) fn read(file: &Path) -> anyhow::Result<Change> {
    let text = regency_runtime::text::read_file(file).map_err(anyhow::Error::from);
    text.and_then(|text| parse(&text))
        .with_context(|| file.display().to_string())
}

fn parse(text: &str) -> anyhow::Result<Change> {
    let body: Value = if text.trim_start().starts_with(['{', '[']) {
        serde_json::from_str(text).context("invalid JSON")?
    } else {
        // Or `no` and `on` in labels and variables would be booleans.
        let options = serde_saphyr::options! { strict_booleans: true };
        serde_saphyr::from_str_with_options(text, options).context("invalid YAML")?
    };
    let is_group = body.get("apps").or(body.get("groups")).is_some();
    let path = match &body["id"] {
        _ if body.is_array() => "/v2/apps".to_owned(),
        // Neither is the root group, which would delete all other apps.
        Value::Null => bail!("\"id\" is missing; expected an app, a list of apps, or a group"),
        Value::String(id) if id.is_empty() => bail!("\"id\" is empty"),
        Value::String(id) => path(if is_group { "groups" } else { "apps" }, id),
        other => bail!("\"id\" is {other}; expected text, in quotes"),
    };
    Ok(Change::new(Method::PUT, path, body))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_and_json_are_the_same_request() {
        let body = json!({"id": "/a b", "cpus": 0.5, "env": {"DEBUG": "no"}});
        let expected = Change::new(Method::PUT, "/v2/apps/a%20b".into(), body.clone());
        assert_eq!(parse(&body.to_string()).unwrap(), expected);
        assert_eq!(
            parse("# web\r\nid: /a b\r\ncpus: 0.5\r\nenv:\r\n  DEBUG: no\r\n").unwrap(),
            expected
        );
    }

    #[test]
    fn a_group_without_an_id_is_refused() {
        assert!(
            parse("apps: []")
                .unwrap_err()
                .to_string()
                .contains("\"id\" is missing")
        );
    }

    #[test]
    fn an_empty_id_is_not_the_root_group() {
        let error = parse(r#"{"id": "", "apps": []}"#).unwrap_err();
        assert!(error.to_string().contains("is empty"), "{error}");
        assert!(parse(r#"{"id": "/", "apps": []}"#).is_ok());
    }
}
