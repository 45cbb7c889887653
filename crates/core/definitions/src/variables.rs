//! Variables, whose values replace `${var.NAME}` in definitions.
//!
//! The *declaration* is a document `{application: NAME, variables: {NAME: DEFAULT, ...}}` with one or both of these,
//! in which `null` makes a variable required.
//! References are replaced in the parsed tree, so a value cannot become structure.

use std::collections::BTreeMap;

use regency_workload::application::check_name;
use regency_workload::schema::FieldType;
use serde_json::Value;

use crate::field_hints::is_misspelling;
use crate::scalars::is_valid_amount;
use crate::syntax::{Member, Node};

const OPENING: &str = "${var.";
/// The most text that values may add to one document.
const INSERTED_BYTES_MAX: usize = 16 << 20;

/// Something wrong with a variable or its use.
#[derive(Debug, PartialEq, Eq)]
pub struct VariableMistake {
    /// The line in its file; 0 if it is not known.
    pub line: u64,
    /// The message, which names the variable.
    pub text: String,
}

/// The declared variables with their values.
#[derive(Debug, Default)]
pub struct Variables(BTreeMap<String, Variable>);

#[derive(Debug)]
struct Variable {
    /// The line of its declaration.
    line: u64,
    is_required: bool,
    value: String,
}

/// Whether a document is a declaration. Every app, group and job has an `id`.
#[must_use]
pub fn is_declaration(document: &Node) -> bool {
    let has = |key| document.get(key).is_some();
    (has("variables") || has("application")) && !has("id")
}

/// Changes the texts of a definition so that replacing its references gives those texts back.
pub fn escape(definition: &mut Value) {
    match definition {
        Value::String(text) => *text = text.replace(OPENING, &format!("${OPENING}")),
        Value::Array(items) => items.iter_mut().for_each(escape),
        Value::Object(fields) => fields.values_mut().for_each(escape),
        _ => {}
    }
}

/// The line of the first value that looks like a reference. `line` is that of the node itself.
#[must_use]
pub fn first_reference(node: &Node, line: u64) -> Option<u64> {
    match node {
        Node::Scalar(value, _) => value.as_str()?.contains(OPENING).then_some(line),
        Node::List(items) => items.iter().find_map(|it| first_reference(it, line)),
        Node::Object(members) => members
            .iter()
            .find_map(|it| first_reference(&it.value, it.line)),
    }
}

impl Variables {
    /// Reads a declaration.
    pub fn declare(declaration: &Node, mistakes: &mut Vec<VariableMistake>) -> Self {
        let mut variables = Self::default();
        for Member { key, line, value } in members_of(declaration, 1, mistakes) {
            if key == "variables" {
                for member in members_of(value, *line, mistakes) {
                    record(mistakes, member.line, variables.add(member));
                }
            } else if key != "application" && !key.starts_with("x-") {
                let text = format!(
                    "unknown field '{key}' beside 'variables' or 'application'; an app or job needs an 'id'"
                );
                record(mistakes, *line, Err(text));
            }
        }
        variables
    }

    fn add(&mut self, Member { key, line, value }: &Member) -> Result<(), String> {
        let is_name_character = |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '-';
        if key.is_empty() || !key.chars().all(is_name_character) {
            return Err(format!(
                "'{key}' cannot be the name of a variable; use letters, digits, _ and -"
            ));
        }
        let default = text_of(key, value)?;
        let variable = Variable {
            line: *line,
            is_required: default.is_none(),
            value: default.unwrap_or_default(),
        };
        self.0.insert(key.clone(), variable);
        Ok(())
    }

    /// Replaces the value of a variable.
    ///
    /// # Errors
    /// If it is not declared.
    pub fn set(&mut self, name: &str, value: String) -> Result<(), String> {
        let Some(variable) = self.0.get_mut(name) else {
            return Err(self.undeclared(name));
        };
        variable.value = value;
        Ok(())
    }

    /// Sets the variables of a document `{NAME: VALUE, ...}`.
    pub fn set_all(&mut self, document: &Node, mistakes: &mut Vec<VariableMistake>) {
        for Member { key, line, value } in members_of(document, 1, mistakes) {
            let result = text_of(key, value).and_then(|text| match text {
                Some(text) => self.set(key, text),
                None => Err(format!(
                    "variable '{key}' has no value; write \"\" for an empty one"
                )),
            });
            record(mistakes, *line, result);
        }
    }

    /// The required variables without a value. An empty one counts as none, since that is what a shell makes of a
    /// variable that a pipeline did not set.
    #[must_use]
    pub fn missing(&self) -> Vec<VariableMistake> {
        let variables = self.0.iter();
        variables
            .filter(|(_, it)| it.is_required && it.value.is_empty())
            .map(|(name, it)| VariableMistake {
                line: it.line,
                text: format!(
                    "variable '{name}' needs a value that is not empty; add --var {name}=VALUE"
                ),
            })
            .collect()
    }

    /// Replaces the references in a definition of `field_type`. A value with a mistake stays as it is.
    pub fn replace_in(
        &self,
        definition: &mut Node,
        field_type: &FieldType,
    ) -> Vec<VariableMistake> {
        let mut replacer = self.replacer();
        replacer.visit(definition, field_type, "", 0);
        replacer.mistakes
    }

    /// The name of the application in a declaration, with its references replaced.
    ///
    /// # Errors
    /// If a reference or the resulting name is invalid.
    pub fn application(&self, declaration: &Node) -> Result<Option<String>, VariableMistake> {
        let Some(node) = declaration.get("application") else {
            return Ok(None);
        };
        let name = || {
            let written = text_of("application", node).ok().flatten();
            let written = written.ok_or("'application' needs a name, such as shop")?;
            let name = self.replacer().text(&written)?;
            check_name(&name).map_err(|error| format!("'application' {error}"))?;
            Ok(Some(name))
        };
        name().map_err(|text| VariableMistake {
            line: declaration
                .line_of(["application"].into_iter())
                .unwrap_or(0),
            text,
        })
    }

    const fn replacer(&self) -> ReferenceReplacer<'_> {
        ReferenceReplacer {
            variables: self,
            bytes_left: INSERTED_BYTES_MAX,
            mistakes: Vec::new(),
        }
    }

    fn undeclared(&self, name: &str) -> String {
        let similar = self.0.keys().find(|it| is_misspelling(name, it));
        let advice = similar.map_or_else(
            || "declare it under 'variables'".to_owned(),
            |it| format!("did you mean {it}?"),
        );
        format!("unknown variable '{name}'; {advice}")
    }
}

/// A walk through one definition.
struct ReferenceReplacer<'a> {
    variables: &'a Variables,
    bytes_left: usize,
    mistakes: Vec<VariableMistake>,
}

impl ReferenceReplacer<'_> {
    /// `key` and `line` are those of the innermost field that holds the node.
    fn visit(&mut self, node: &mut Node, field_type: &FieldType, key: &str, line: u64) {
        match node {
            Node::Scalar(Value::String(text), _) if text.contains(OPENING) => {
                match self.scalar(text, field_type, key) {
                    Ok(replaced) => *node = replaced,
                    Err(text) => self.mistakes.push(VariableMistake { line, text }),
                }
            }
            Node::Scalar(..) => {}
            Node::List(items) => {
                for item in items {
                    self.visit(item, field_type.element(), key, line);
                }
            }
            Node::Object(members) => {
                for Member { key, line, value } in members {
                    if key.contains(OPENING) {
                        let text = format!("'{key}' is a name, and variables stand only in values");
                        record(&mut self.mistakes, *line, Err(text));
                    }
                    let field_type = field_type.field(key).unwrap_or(&FieldType::Any);
                    self.visit(value, field_type, key, *line);
                }
            }
        }
    }

    fn scalar(&mut self, written: &str, field_type: &FieldType, key: &str) -> Result<Node, String> {
        let text = self.text(written)?;
        if !is_valid_amount(&text, field_type, key) {
            return Err(format!(
                "'{key}' needs a number, but {written} gives '{text}'"
            ));
        }
        if matches!(field_type, FieldType::Boolean) {
            // In any case, as YAML has `True`.
            let value = text.to_ascii_lowercase().parse::<bool>();
            let mistake = |_| format!("'{key}' needs true or false, but {written} gives '{text}'");
            return value
                .map(|it| Node::Scalar(it.into(), None))
                .map_err(mistake);
        }
        // As a number or boolean in a file, it keeps its spelling for a field of text.
        Ok(match serde_json::from_str(&text) {
            Ok(value @ (Value::Number(_) | Value::Bool(_))) => Node::Scalar(value, Some(text)),
            _ => Node::Scalar(text.into(), None),
        })
    }

    fn text(&mut self, written: &str) -> Result<String, String> {
        let mut text = String::new();
        let mut rest = written;
        while let Some((before, after)) = rest.split_once(OPENING) {
            if let Some(before_escape) = before.strip_suffix('$') {
                text.extend([before_escape, OPENING]);
                rest = after;
                continue;
            }
            let (name, after_name) = after.split_once('}').ok_or_else(|| {
                format!("'{OPENING}' lacks its '}}'; write '${OPENING}' to keep it as text")
            })?;
            let variable = self.variables.0.get(name);
            let value = &variable
                .ok_or_else(|| self.variables.undeclared(name))?
                .value;
            self.bytes_left = self.bytes_left.checked_sub(value.len()).ok_or_else(|| {
                let limit = INSERTED_BYTES_MAX >> 20;
                format!("with '{name}', variables add more than {limit} MiB to this definition")
            })?;
            text.extend([before, value.as_str()]);
            rest = after_name;
        }
        Ok(text + rest)
    }
}

fn members_of<'a>(node: &'a Node, line: u64, mistakes: &mut Vec<VariableMistake>) -> &'a [Member] {
    if let Node::Object(members) = node {
        return members;
    }
    let text = "expected variables as 'NAME: VALUE'".to_owned();
    record(mistakes, line, Err(text));
    &[]
}

/// A scalar as it is spelled in its file; `None` for null.
fn text_of(name: &str, node: &Node) -> Result<Option<String>, String> {
    match node {
        Node::Scalar(Value::Null, _) => Ok(None),
        Node::Scalar(Value::String(text), _) | Node::Scalar(_, Some(text)) => {
            Ok(Some(text.clone()))
        }
        Node::Scalar(value, None) => Ok(Some(value.to_string())),
        Node::List(_) | Node::Object(_) => Err(format!(
            "variable '{name}' is a list or a mapping; expected text, a number or a boolean"
        )),
    }
}

fn record(mistakes: &mut Vec<VariableMistake>, line: u64, result: Result<(), String>) {
    mistakes.extend(result.err().map(|text| VariableMistake { line, text }));
}

#[cfg(test)]
mod tests {
    use regency_services::app::schema::APP;
    use serde_json::json;

    use super::*;
    use crate::fields::convert;
    use crate::syntax::parse;

    fn node(text: &str) -> Node {
        parse(text).unwrap().remove(0)
    }

    fn lines(mistakes: &[VariableMistake]) -> Vec<String> {
        let line = |it: &VariableMistake| format!("{}: {}", it.line, it.text);
        mistakes.iter().map(line).collect()
    }

    /// The request for an app in which `${var.it}` has this value.
    fn app_with(value: &str, app: &str) -> Result<Value, Vec<String>> {
        let declaration = node("variables: {it: '', other: x}");
        let mut variables = Variables::declare(&declaration, &mut Vec::new());
        variables.set("it", value.to_owned()).unwrap();
        let mut app = node(app);
        let mistakes = variables.replace_in(&mut app, &APP);
        if mistakes.is_empty() {
            Ok(convert(&app, &APP, "", &mut Vec::new()))
        } else {
            Err(lines(&mistakes))
        }
    }

    #[test]
    fn any_value_arrives_unchanged_in_a_field_of_text() {
        let app = "cmd: ${var.it}\nargs: ['<${var.it}${var.it}>']\nenv: {A: '${var.it}'}";
        for value in [
            "",
            "1.10",
            "0012",
            " 7\n",
            "1e3",
            "1234e567",
            "true",
            "null",
            "[a]",
            "{\"secret\": \"a\"}",
            "a\nmem: 1",
            "${var.other}",
            "$${var.other}",
            "größer $",
        ] {
            let expected =
                json!({"cmd": value, "args": [format!("<{value}{value}>")], "env": {"A": value}});
            assert_eq!(app_with(value, app), Ok(expected));
        }
    }

    #[test]
    fn a_value_takes_the_type_of_its_field() {
        for (app, value, expected) in [
            ("instances: ${var.it}", "3", json!({"instances": 3})),
            ("instances: ${var.it}", "0012", json!({"instances": 12.0})),
            ("mem: ${var.it}Gi", "2", json!({"mem": 2048.0})),
            ("cpus: ${var.it}", "250m", json!({"cpus": 0.25})),
            ("everyAgent: ${var.it}", "true", json!({"everyAgent": true})),
            (
                "backoffSeconds: ${var.it}",
                "2m",
                json!({"backoffSeconds": 120.0}),
            ),
            (
                "resourceLimits: {cpus: '${var.it}'}",
                "unlimited",
                json!({"resourceLimits": {"cpus": "unlimited"}}),
            ),
        ] {
            assert_eq!(app_with(value, app), Ok(expected));
        }
    }

    #[test]
    fn a_boolean_is_true_or_false() {
        let app = "everyAgent: ${var.it}";
        assert_eq!(app_with("True", app).unwrap()["everyAgent"], true);
        let mistake = "1: 'everyAgent' needs true or false, but ${var.it} gives 'yes'";
        assert_eq!(app_with("yes", app).unwrap_err(), [mistake]);
    }

    #[test]
    fn other_dollars_stay() {
        let app = app_with("a", "cmd: $$ ${HOST} $${var.it} $${var. ${var.it}$");
        assert_eq!(app.unwrap()["cmd"], "$$ ${HOST} ${var.it} ${var. a$");
    }

    #[test]
    fn every_wrong_use_is_named_with_its_line() {
        let app = "id: a\ninstances: ${var.it}\ncmd: ${var.ohter}\nargs: ['${var.it']\n\
                   labels:\n  ${var.it}: ${var.tag}";
        assert_eq!(
            app_with("", app).unwrap_err(),
            [
                "2: 'instances' needs a number, but ${var.it} gives ''",
                "3: unknown variable 'ohter'; did you mean other?",
                "4: '${var.' lacks its '}'; write '$${var.' to keep it as text",
                "6: '${var.it}' is a name, and variables stand only in values",
                "6: unknown variable 'tag'; declare it under 'variables'",
            ]
        );
    }

    #[test]
    fn the_growth_of_a_definition_is_bounded() {
        let app = format!("cmd: {}", "${var.it}".repeat(17));
        let mistakes = app_with(&"a".repeat(1 << 20), &app).unwrap_err();
        assert!(mistakes[0].contains("more than 16 MiB"), "{mistakes:?}");
    }

    #[test]
    fn files_give_values_as_they_are_spelled() {
        let declaration = node("variables: {a: 1.10, b: null, c: no}");
        for values in ["b: 0012\r\n", "{\"b\": \"0012\"}"] {
            let mut mistakes = Vec::new();
            let mut variables = Variables::declare(&declaration, &mut mistakes);
            variables.set_all(&node(values), &mut mistakes);
            let mut app = node("cmd: ${var.a} ${var.b} ${var.c}");
            mistakes.extend(variables.missing());
            mistakes.extend(variables.replace_in(&mut app, &APP));
            assert_eq!(mistakes, []);
            assert_eq!(app, node("cmd: 1.10 0012 no"));
        }
    }

    #[test]
    fn every_wrong_declaration_and_value_is_named_with_its_line() {
        let declaration = node("variables:\n  a.b: 1\n  list: [1]\n  tag: null\nvars: {}");
        let mut mistakes = Vec::new();
        let mut variables = Variables::declare(&declaration, &mut mistakes);
        for values in ["tag:\nsize: 1", "tag=1", "tag: ''"] {
            variables.set_all(&node(values), &mut mistakes);
        }
        mistakes.extend(variables.missing());
        assert_eq!(
            lines(&mistakes),
            [
                "2: 'a.b' cannot be the name of a variable; use letters, digits, _ and -",
                "3: variable 'list' is a list or a mapping; expected text, a number or a boolean",
                "5: unknown field 'vars' beside 'variables' or 'application'; an app or job needs an 'id'",
                "1: variable 'tag' has no value; write \"\" for an empty one",
                "2: unknown variable 'size'; declare it under 'variables'",
                "1: expected variables as 'NAME: VALUE'",
                "4: variable 'tag' needs a value that is not empty; add --var tag=VALUE",
            ]
        );
    }
}
