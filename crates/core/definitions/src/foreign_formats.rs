//! The recognition of files for other schedulers, which are named instead of being read as broken definitions.

use crate::syntax::Node;

const NOMAD_ADVICE: &str =
    "which is not read; \"Moving from Nomad\" in the manual has the field for each stanza";

/// Fails if a text begins like a job in Nomad's HCL.
pub(crate) fn refuse_hcl(text: &str) -> anyhow::Result<()> {
    let mut rest = text.trim_start();
    let comments = [("#", "\n"), ("//", "\n"), ("/*", "*/")];
    while let Some((_, end)) = comments.iter().find(|(start, _)| rest.starts_with(start)) {
        rest = rest
            .split_once(end)
            .map_or("", |(_, after)| after.trim_start());
    }
    let first = rest.lines().next();
    let header = first
        .and_then(|it| it.split_once('{'))
        .map(|(header, _)| header);
    let words = Vec::from_iter(header.unwrap_or_default().split_whitespace());
    let is_hcl = matches!(
        words[..],
        ["job" | "variable", _] | ["locals" | "variables"]
    );
    anyhow::ensure!(!is_hcl, "this is HCL, as for Nomad, {NOMAD_ADVICE}");
    Ok(())
}

/// Checks a document that is about to be read as an app or a group.
///
/// # Errors
/// If it is for Compose or Nomad.
pub fn refuse_document(document: &Node) -> anyhow::Result<()> {
    let has_object =
        |key| document.get("id").is_none() && matches!(document.get(key), Some(Node::Object(_)));
    anyhow::ensure!(
        !has_object("services"),
        "this is a file for Docker Compose, which is not read; write an app for each service, as in \"Applications\" in the manual"
    );
    anyhow::ensure!(
        !has_object("Job"),
        "this is a job for Nomad, {NOMAD_ADVICE}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::parse;

    #[test]
    fn files_of_other_schedulers_are_named() {
        for (text, name) in [
            (
                "# web\r\n\r\njob \"web\" {\r\n  type = \"service\"\r\n}",
                Some("HCL"),
            ),
            (
                "/* The\n   tag */\nvariable \"tag\" { default = 1 }",
                Some("HCL"),
            ),
            (
                "version: '3'\nservices:\n  web: {image: nginx}",
                Some("Compose"),
            ),
            (r#"{"Job": {"ID": "web"}}"#, Some("Nomad")),
            ("job: {id: a}", None),
            ("variables: {tag: 1}", None),
            ("{id: web, services: {a: b}}", None),
        ] {
            let result = parse(text).and_then(|it| refuse_document(&it[0]));
            let error = result.err().map(|it| it.to_string());
            assert_eq!(error.is_some(), name.is_some(), "{text}: {error:?}");
            assert!(
                error
                    .zip(name)
                    .is_none_or(|(error, name)| error.contains(name)),
                "{text}"
            );
        }
    }
}
