//! The replacement of `${NAME}` in a task's variables, arguments and paths of files, and in those of its members.
//!
//! The agent does it before a launch. The masters do it on a sample task, to refuse a definition for which it would fail.

use std::collections::BTreeMap;

use crate::config_files::{Token, tokens};
use crate::v1::environment::{Variable, variable};
use crate::v1::{CommandInfo, Secret, TaskInfo};

/// Most bytes that all expanded texts of a task have together. Variables that repeat each other grow exponentially.
const EXPANDED_BYTES_MAX: usize = 1 << 20;
/// Longest chain of variables that use each other.
const DEPTH_MAX: usize = 16;

/// A text that cannot be expanded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field} {reason}")]
pub struct ExpansionError {
    /// Its place in the definition, such as `/sidecars(0)/args`.
    pub field: String,
    /// What is wrong, and what to do.
    pub reason: String,
}

#[derive(Clone, Default)]
struct Value {
    text: String,
    is_secret: bool,
}

type Values = BTreeMap<String, Value>;

/// The variables that one command sees.
struct Scope<'a> {
    /// Those that it inherits.
    outer: &'a Values,
    own: Values,
    /// Those of its own that have yet to be expanded.
    templates: BTreeMap<String, String>,
    /// Those that are being expanded, the outermost first.
    open: Vec<String>,
    bytes_left: &'a mut usize,
}

/// Expands a task if it asks for that, and removes the request. `given` has the variables that the agent adds or overrides.
///
/// # Errors
/// The first text with an unknown variable, a cycle, or a secret where others could read it.
pub fn expand(task: &mut TaskInfo, given: &BTreeMap<String, String>) -> Result<(), ExpansionError> {
    let (Some(extension), Some(command)) = (&mut task.regency, &mut task.command) else {
        return Ok(());
    };
    let Some(expansion) = extension.expansion.take() else {
        return Ok(());
    };
    let bytes_left = &mut { EXPANDED_BYTES_MAX };
    let given: Values = given
        .iter()
        .map(|(name, text)| {
            (
                name.clone(),
                Value {
                    text: text.clone(),
                    is_secret: false,
                },
            )
        })
        .collect();
    let mut scope = Scope::new(
        command,
        &given,
        |name| expansion.variables.iter().any(|it| it == name),
        bytes_left,
    );
    scope.own.extend(given.clone());
    scope.expand_command(command, "")?;
    for (index, file) in extension.files.iter_mut().enumerate() {
        file.path = scope
            .expand_public(&file.path)
            .map_err(in_field(format!("/files({index})/path")))?;
    }
    let of_task = scope.own;
    let n_steps = extension.members.iter().filter(|it| !it.sidecar()).count();
    for (index, member) in extension.members.iter_mut().enumerate() {
        let field = match index.checked_sub(n_steps) {
            Some(index) => format!("/sidecars({index})"),
            None => format!("/init({index})"),
        };
        Scope::new(&member.command, &of_task, |_| true, bytes_left)
            .expand_command(&mut member.command, &field)?;
    }
    Ok(())
}

/// The text that expands to `text`.
#[must_use]
pub fn escape(text: &str) -> String {
    let escaped = tokens(text).map(|token| match token {
        Token::Variable(name) => format!("$${{{name}}}"),
        // `tokens` has taken the first `$` of `$${NAME}`.
        Token::Literal(literal) if matches!(tokens(literal).next(), Some(Token::Variable(_))) => {
            format!("$${literal}")
        }
        Token::Literal(literal) => literal.to_owned(),
    });
    escaped.collect()
}

fn in_field(field: String) -> impl FnOnce(String) -> ExpansionError {
    |reason| ExpansionError { field, reason }
}

impl<'a> Scope<'a> {
    fn new(
        command: &CommandInfo,
        outer: &'a Values,
        is_template: impl Fn(&str) -> bool,
        bytes_left: &'a mut usize,
    ) -> Self {
        let mut scope = Self {
            outer,
            own: Values::new(),
            templates: BTreeMap::new(),
            open: Vec::new(),
            bytes_left,
        };
        for variable in command.environment.iter().flat_map(|it| &it.variables) {
            let name = variable.name.clone();
            if let Some(secret) = &variable.secret {
                // A sample has only the reference.
                let data = secret.value.as_ref().map_or(&[][..], |it| &it.data);
                let text = String::from_utf8_lossy(data).into_owned();
                scope.own.insert(
                    name,
                    Value {
                        text,
                        is_secret: true,
                    },
                );
            } else if is_template(&name) {
                scope.templates.insert(name, variable.value().to_owned());
            } else {
                scope.own.insert(
                    name,
                    Value {
                        text: variable.value().to_owned(),
                        is_secret: false,
                    },
                );
            }
        }
        scope
    }

    fn expand_command(
        &mut self,
        command: &mut CommandInfo,
        field: &str,
    ) -> Result<(), ExpansionError> {
        let variables = command
            .environment
            .iter_mut()
            .flat_map(|it| &mut it.variables);
        let templates: Vec<_> = variables
            .filter(|it| self.templates.contains_key(&it.name))
            .collect();
        for variable in templates {
            let name = variable.name.clone();
            let value = self
                .value(&name)
                .map_err(in_field(format!("{field}/env/{name:.100}")))?;
            *variable = if value.is_secret {
                let secret = Some(Secret::from_value(value.text.into()));
                Variable {
                    name,
                    r#type: Some(variable::Type::Secret as i32),
                    value: None,
                    secret,
                }
            } else {
                Variable {
                    value: Some(value.text),
                    ..variable.clone()
                }
            };
        }
        // A shell expands its command itself.
        if !command.shell() {
            for word in command.value.iter_mut().chain(&mut command.arguments) {
                *word = self
                    .expand_public(word)
                    .map_err(in_field(format!("{field}/args")))?;
            }
        }
        Ok(())
    }

    /// The value of a variable. In its own text, a name means the inherited variable.
    fn value(&mut self, name: &str) -> Result<Value, String> {
        if let Some(template) = self.templates.remove(name) {
            if self.open.len() >= DEPTH_MAX {
                return Err(format!("uses a chain of more than {DEPTH_MAX} variables"));
            }
            self.open.push(name.to_owned());
            let value = self.expand(&template)?;
            self.open.pop();
            self.own.insert(name.to_owned(), value.clone());
            return Ok(value);
        }
        if self.open.iter().rev().skip(1).any(|it| it == name) {
            return Err(format!("uses ${{{name:.100}}} in a cycle"));
        }
        let value = self.own.get(name).or_else(|| self.outer.get(name));
        value.cloned().ok_or_else(|| {
            format!("has the unknown variable ${{{name:.100}}}; set it in 'env', or write $${{{name:.100}}} to keep the text")
        })
    }

    fn expand(&mut self, text: &str) -> Result<Value, String> {
        let mut expanded = Value::default();
        for token in tokens(text) {
            let part = match token {
                Token::Literal(text) => Value {
                    text: text.to_owned(),
                    is_secret: false,
                },
                Token::Variable(name) => self.value(name)?,
            };
            *self.bytes_left = self
                .bytes_left
                .checked_sub(part.text.len())
                .ok_or_else(|| {
                    format!("makes the expanded texts longer than {EXPANDED_BYTES_MAX} bytes")
                })?;
            expanded.text.push_str(&part.text);
            expanded.is_secret |= part.is_secret;
        }
        Ok(expanded)
    }

    /// Expands a text that other users of the machine can read.
    fn expand_public(&mut self, text: &str) -> Result<String, String> {
        let value = self.expand(text)?;
        if value.is_secret {
            return Err(format!(
                "would show a secret in '{text:.100}' to other users of the machine; pass it in 'env' or a file"
            ));
        }
        Ok(value.text)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn command(env: &Value, args: &[&str]) -> Value {
        let variables = env.as_object().expect("a map").iter().map(|(name, value)| match name.as_str() {
            "PASSWORD" => json!({"name": name, "type": "SECRET", "secret": {"type": "VALUE", "value": {"data": "JHtIT1NUfQ=="}}}),
            _ => json!({"name": name, "value": value}),
        });
        json!({"shell": false, "arguments": args, "environment": {"variables": Vec::from_iter(variables)}})
    }

    /// Every variable but `LABEL` is a template. `PASSWORD` is a secret with the text `${HOST}`.
    fn expanded(
        env: &Value,
        args: &[&str],
        path: &str,
        sidecar: &Value,
    ) -> Result<TaskInfo, ExpansionError> {
        let templates = Vec::from_iter(
            env.as_object()
                .expect("a map")
                .keys()
                .filter(|it| *it != "LABEL"),
        );
        let task = json!({
            "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"},
            "command": command(env, args),
            "regency": {
                "expansion": {"variables": templates},
                "files": [{"path": path, "text": ""}],
                "members": [{"name": "proxy", "sidecar": true, "cpus": 1, "mem": 1, "command": sidecar}],
            },
        });
        let mut task = serde_json::from_value(task).expect("a task");
        expand(
            &mut task,
            &BTreeMap::from([("HOST".to_owned(), "h".to_owned())]),
        )?;
        Ok(task)
    }

    #[test]
    fn every_place_has_the_same_rule_and_a_value_is_not_expanded_again() {
        let env = json!({"A": "${B}/${LABEL}", "B": "${HOST}:$${HOST}", "LABEL": "${HOST}", "PASSWORD": "", "URL": "u:${PASSWORD}"});
        let sidecar = command(&json!({"B": "${B}!"}), &["${B}"]);
        let task = expanded(&env, &["-${A}"], "${HOST}.conf", &sidecar).expect("valid");
        let main = task.command.as_ref().expect("a command");
        assert_eq!(main.arguments, ["-h:${HOST}/${HOST}"]);
        assert_eq!(task.config_files()[0].path, "h.conf");
        assert_eq!(task.members()[0].command.arguments, ["h:${HOST}!"]);
        let url = &main.environment.as_ref().expect("variables").variables[4];
        assert_eq!(url.value, None);
        assert_eq!(url.secret, Some(Secret::from_value("u:${HOST}".into())));
    }

    #[test]
    fn a_refusal_names_the_field() {
        let doubling: serde_json::Map<_, _> = (0..12)
            .map(|n| match n {
                0 => ("V0".to_owned(), json!("0123456789")),
                _ => (format!("V{n}"), json!(format!("${{V{}}}", n - 1).repeat(4))),
            })
            .collect();
        for (env, argument, refusal) in [
            (
                json!({"A": "${B}"}),
                "",
                "/env/A has the unknown variable ${B}",
            ),
            (
                json!({"A": "${A}"}),
                "",
                "/env/A has the unknown variable ${A}",
            ),
            (
                json!({"A": "${B}", "B": "${A}"}),
                "",
                "/env/A uses ${A} in a cycle",
            ),
            (
                json!({"PASSWORD": "", "A": "${PASSWORD}"}),
                "${A}",
                "/sidecars(0)/args would show a secret",
            ),
            (
                Value::Object(doubling),
                "",
                "/env/V10 makes the expanded texts longer",
            ),
        ] {
            let error =
                expanded(&env, &[], "f", &command(&json!({}), &[argument])).expect_err("invalid");
            assert!(error.to_string().starts_with(refusal), "{error}");
        }
    }

    #[test]
    fn an_escaped_text_expands_to_itself() {
        for text in ["${A}", "$${A}", "$$${A}", "a${1}$", "${A${B}}"] {
            let task = expanded(&json!({}), &[&escape(text)], "f", &command(&json!({}), &[]))
                .expect("valid");
            assert_eq!(task.command.expect("a command").arguments, [text]);
        }
    }
}
