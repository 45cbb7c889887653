//! Redaction of possible secrets in the text, JSON and logs of a support bundle.
//!
//! It errs on the side of removing too much: after a keyword such as `password=`, the whole rest of the line or value
//! is removed, because the end of the secret is unknown.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

/// Placeholder for a secret.
const REMOVED: &str = "[removed]";
/// Pattern of the keywords that mark a secret.
const SECRET_WORD: &str = "(?:password|passwd|passphrase|secret|token|credential|cookie|authorization|signature|\
                           environment|(?:private|access|api)[_-]?key)";

/// Names whose values are secrets.
static SECRET_NAME: LazyLock<Regex> = LazyLock::new(|| regex(&format!("(?i){SECRET_WORD}")));
/// A secret's name and the separator before its value, including the escaped quotes of JSON within strings.
static SECRET_FIELD: LazyLock<Regex> = LazyLock::new(|| {
    regex(&format!(
        r#"(?i){SECRET_WORD}[\w.-]*\\*["']?\s*[:=]|-----BEGIN"#
    ))
});
/// The first line of a PEM block, and the lines of Base64 after it (RFC 7468). An encrypted key of OpenSSL has two
/// headers and an empty line between them.
static PEM_BLOCK: LazyLock<Regex> = LazyLock::new(|| {
    regex(r"(?m)(-----BEGIN.*)(?:\n[ \t]*(?:[A-Za-z0-9+/=]*|(?:Proc-Type|DEK-Info):.*)[ \t\r]*$)+")
});
/// Patterns that are redacted wherever they occur, with their replacements.
static ANYWHERE: LazyLock<[(Regex, &str); 4]> = LazyLock::new(|| {
    [
        // User and password in a URL. Both may have characters that do not belong there.
        (regex(r#"(://)[^\s"']*@"#), "${1}[removed]@"),
        // The query of a URL, which may be signed.
        (regex(r#"(://[^\s?#"']*)[?#][^\s"']*"#), "${1}?[removed]"),
        (
            regex(r"(?i)\b(bearer|basic|negotiate)\s+[\w+/=.~-]{8,}"),
            "${1} [removed]",
        ),
        // Web tokens, keys with known beginnings, and whatever is as long as a key or an encoded message.
        (
            regex(
                r"\beyJ[\w-]{8,}\.[\w.-]+|\b(?:AKIA|ASIA)[A-Z0-9]{16}\b|\bgh[a-z]_\w{20,}|[A-Za-z0-9+]{40,}=*",
            ),
            REMOVED,
        ),
    ]
});

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a pattern of this file")
}

/// Redacts arbitrary text, line by line.
pub(super) fn text(text: &str) -> String {
    let lines: Vec<String> = without_pem_bodies(text)
        .split('\n')
        .map(redact_line)
        .collect();
    lines.join("\n")
}

fn without_pem_bodies(text: &str) -> Cow<'_, str> {
    PEM_BLOCK.replace_all(text, "${1}")
}

fn redact_line(line: &str) -> String {
    match SECRET_FIELD.find(line) {
        Some(field) => redact_patterns(&line[..field.end()]) + REMOVED,
        None => redact_patterns(line),
    }
}

fn redact_patterns(text: &str) -> String {
    let mut output = text.to_owned();
    for (pattern, replacement) in ANYWHERE.iter() {
        output = pattern.replace_all(&output, *replacement).into_owned();
    }
    output
}

/// Redacts and pretty-prints JSON. Invalid JSON is treated as text.
pub(super) fn json(bytes: &[u8]) -> String {
    match serde_json::from_slice(bytes) {
        Ok(value) => format!("{:#}", redact_value(value)),
        Err(_) => text(&String::from_utf8_lossy(bytes)),
    }
}

fn redact_value(value: Value) -> Value {
    match value {
        Value::String(string) => text(&string).into(),
        Value::Array(all) => all.into_iter().map(redact_value).collect(),
        Value::Object(fields) => {
            // Pairs as Mesos has them: {"name": …, "value": …}.
            let names = [fields.get("name"), fields.get("key")]
                .into_iter()
                .flatten();
            let is_secret_pair = names.filter_map(Value::as_str).any(is_secret);
            let cleaned = fields.into_iter().map(|(name, value)| {
                // With these values, `authorization` is the mode of ACLs and not the HTTP header.
                let is_mode = name == "authorization"
                    && matches!(value.as_str(), Some("off" | "report" | "enforce"));
                let has_secret_name = is_secret(&name) && !is_mode;
                let is_value_of_secret = is_secret_pair && name == "value";
                let value = if has_secret_name || is_value_of_secret {
                    REMOVED.into()
                } else {
                    redact_value(value)
                };
                (name, value)
            });
            Value::Object(cleaned.collect())
        }
        other => other,
    }
}

fn is_secret(name: &str) -> bool {
    SECRET_NAME.is_match(name)
}

/// Redacts a log in text or JSON format. Debug and trace lines are dropped, because they may contain whole messages.
pub(super) fn log(log: &str) -> String {
    let mut output = String::new();
    let mut is_dropped = false;
    for record in without_pem_bodies(log).lines() {
        let object = serde_json::from_str(record).ok().filter(Value::is_object);
        let level = match &object {
            Some(object) => object["level"].as_str(),
            None => record.split_whitespace().nth(1),
        };
        match level {
            Some("DEBUG" | "TRACE") => is_dropped = true,
            Some("ERROR" | "WARN" | "INFO") => is_dropped = false,
            // A line without a level continues the record before it, and is kept or dropped with that.
            Some(_) | None => {}
        }
        if is_dropped {
            continue;
        }
        output += &match object {
            Some(object) => redact_value(object).to_string(),
            None => redact_line(record),
        };
        output.push('\n');
    }
    output
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn possible_secrets_are_replaced() {
        for input in [
            "fetching http://user:PLANTED@10.0.0.1/x failed",
            "fetching http://PLANTED@10.0.0.1/x, http://a:b/PLANTED@c failed",
            "GET https://s3.example/a?X-Amz-Signature=PLANTED&x=PLANTED failed",
            "Authorization: Basic PLANTED and PLANTED",
            "the header is Bearer PLANTED-PLANTED",
            r#"env {"db_password": "a\"b PLANTED", "x": "PLANTED"}"#,
            r#"said "{\"api-key\" : \"PLANTED\"}""#,
            "--token=PLANTED PLANTED",
            "AWS_SECRET_ACCESS_KEY = PLANTED",
            "executor_environment_variables={\"X\":\"PLANTED\"}",
            "-----BEGIN PRIVATE KEY-----PLANTED",
            "bytes=PLANTED0123456789012345678901234567890123456789abcdef",
            "id eyJPLANTEDabc.eyJPLANTED.PLANTED x",
        ] {
            let output = text(input);
            assert!(!output.contains("PLANTED"), "{output}");
            assert!(output.contains(REMOVED), "{output}");
        }
    }

    #[test]
    fn no_line_of_a_key_is_left() {
        let input = "key -----BEGIN KEY-----\r\nProc-Type: 4\r\n\r\nab/PLANTED/cd\r\n  PLANTED==\r\n\
                     -----END KEY-----\nnext\n";
        let expected = "key -----BEGIN[removed]\n-----END KEY-----\nnext\n";
        assert_eq!(text(input), expected);
        assert_eq!(log(input), expected);
    }

    #[test]
    fn text_without_secrets_is_unchanged() {
        for input in [
            "2026-12-24T16:30:41.123456Z  WARN regency::event: agent unreachable event=agent_unreachable \
             agent_id=8f7c0b5e-38f3-4a1f-a8b8-0f3f2a1f7a30-S0 hostname=\"a1.example\" tasks=4",
            "leader http://m1.example:5050/state answered",
            r#"regency_raft_is_leader{node="1"} 1"#,
            "digest 0123456789abcdef0123456789abcdef of entry 1000",
            "/var/lib/regency/agent/slaves/8f7c0b5e-38f3-4a1f-a8b8-0f3f2a1f7a30-S0/frameworks/x/executors/y/runs",
        ] {
            assert_eq!(text(input), input);
        }
    }

    #[test]
    fn json_stays_json() {
        let flags = br#"{"flags": {"ip": "10.0.0.1", "executor_environment_variables": "{\"A\":\"PLANTED\"}",
            "list": [{"name": "DB_PASSWORD", "value": "PLANTED"}, {"name": "x", "value": "http://a:PLANTED@b"}]}}"#;
        let output = json(flags);
        assert!(!output.contains("PLANTED"), "{output}");
        let value: Value = serde_json::from_str(&output).expect("JSON");
        assert_eq!(value["flags"]["ip"], "10.0.0.1");
        assert_eq!(value["flags"]["list"][1]["value"], "http://[removed]@b");
        assert_eq!(json(b"no token: PLANTED"), "no token:[removed]");
    }

    #[test]
    fn lines_for_debugging_are_left_out_of_logs() {
        let text = "2026-12-24T16:30:41Z  INFO a: one\n2026-12-24T16:30:41Z DEBUG a: two\nmore of it\n\
                    2026-12-24T16:30:41Z ERROR a: three\nmore\n";
        let output = log(text);
        assert_eq!(output.lines().count(), 3, "{output}");
        assert!(output.contains("one") && output.ends_with("three\nmore\n"));
        let json = r#"{"level":"TRACE","message":"x"}
{"level":"WARN","message":"token: PLANTED","password":"PLANTED","n":1}"#;
        let output = log(json);
        let value: Value = serde_json::from_str(&output).expect("one line of JSON");
        assert_eq!(value["message"], "token:[removed]");
        assert_eq!(value["password"], REMOVED);
        assert_eq!(value["n"], 1);
    }
}
