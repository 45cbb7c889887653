//! The flags that give variables their values, and the report of mistakes with file and line.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use regency_definitions::syntax::Node;
use regency_definitions::variables::{VariableMistake, Variables};
use regency_jobs::spec::schema::JOB;
use regency_services::app::schema::{APP, GROUP};
use regency_workload::schema::FieldType;

use crate::commands::definitions::{self, Document};

/// Maximum number of mistakes that are listed; the others are counted.
const LISTED_MAX: usize = 50;

/// The values for `${var.NAME}`.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct VariableFlags {
    /// Value of a variable that the files declare. It overrides those of `--var-file`. Repeatable.
    #[arg(long = "var", value_name = "NAME=VALUE", value_parser = parse_assignment)]
    assignments: Vec<(String, String)>,
    /// File in YAML or JSON with values of variables, as `NAME: VALUE`. Repeatable; a later file overrides an earlier one.
    #[arg(long = "var-file", value_name = "FILE")]
    pub(super) value_files: Vec<PathBuf>,
}

fn parse_assignment(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl VariableFlags {
    /// The variables of a declaration, each with a value.
    pub(super) fn values_for(&self, declaration: &Document) -> anyhow::Result<Variables> {
        let mut report = MistakeReport::default();
        let mut mistakes = Vec::new();
        let mut variables = Variables::declare(&declaration.node, &mut mistakes);
        report.add(&declaration.file, mistakes);
        for file in &self.value_files {
            let mut mistakes = Vec::new();
            for document in definitions::parse(file)? {
                variables.set_all(&document.node, &mut mistakes);
            }
            report.add(file, mistakes);
        }
        let mut names = BTreeSet::new();
        for (name, value) in &self.assignments {
            ensure!(names.insert(name), "--var {name} is given twice");
            if let Err(text) = variables.set(name, value.clone()) {
                report.0.push(format!("--var: {text}"));
            }
        }
        report.add(&declaration.file, variables.missing());
        report.refuse_if_any()?;
        Ok(variables)
    }

    /// For files without a declaration, in which the values would have no effect.
    pub(super) fn refuse_if_given(&self) -> anyhow::Result<()> {
        ensure!(
            self.assignments.is_empty() && self.value_files.is_empty(),
            "--var and --var-file need a declaration among the files, such as 'variables: {{tag: null}}'"
        );
        Ok(())
    }
}

/// The name that a declaration gives its application.
pub(super) fn application_name(
    declaration: &Document,
    variables: &Variables,
) -> anyhow::Result<Option<String>> {
    variables.application(&declaration.node).or_else(|mistake| {
        let mut report = MistakeReport::default();
        report.add(&declaration.file, vec![mistake]);
        report.refuse_if_any().map(|()| None)
    })
}

/// Replaces the references in a document, which has one definition or a list of them.
pub(super) fn replace_in(document: &mut Node, variables: &Variables) -> Vec<VariableMistake> {
    let has_any_key = |keys: [&str; 2]| keys.iter().any(|key| document.get(key).is_some());
    let field_type: &FieldType = if has_any_key(["run", "schedules"]) {
        &JOB
    } else if has_any_key(["apps", "groups"]) {
        &GROUP
    } else {
        &APP
    };
    match document {
        Node::List(items) => items
            .iter_mut()
            .flat_map(|it| replace_in(it, variables))
            .collect(),
        definition => variables.replace_in(definition, field_type),
    }
}

/// The mistakes of all files, one on each line.
#[derive(Default)]
pub(super) struct MistakeReport(Vec<String>);

impl MistakeReport {
    pub(super) fn add(&mut self, file: &Path, mistakes: Vec<VariableMistake>) {
        let file = file.display();
        self.0.extend(mistakes.into_iter().map(|it| match it.line {
            0 => format!("{file}: {}", it.text),
            line => format!("{file}:{line}: {}", it.text),
        }));
    }

    pub(super) fn refuse_if_any(mut self) -> anyhow::Result<()> {
        let n_mistakes = self.0.len();
        if n_mistakes == 0 {
            return Ok(());
        }
        if n_mistakes > LISTED_MAX {
            self.0.truncate(LISTED_MAX);
            self.0.push(format!("and {} more", n_mistakes - LISTED_MAX));
        }
        bail!(
            "the variables cannot be replaced, and nothing was changed\n  {}",
            self.0.join("\n  ")
        )
    }
}
