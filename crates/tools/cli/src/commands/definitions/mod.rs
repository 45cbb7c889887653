//! Definition files of apps and jobs, in JSON or YAML.

mod config_files;
mod document;
mod refusal;

use std::io::Write as _;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use regency_definitions::fields::FieldWarning;
use regency_telemetry::printable;
use serde_json::{Map, Value};

pub(crate) use self::document::{DefinitionList, Document};
pub(crate) use self::refusal::{ApiRefusal, RequestSource, readable_error};

/// Maximum number of warnings that are printed; the others are counted.
const WARNINGS_MAX: usize = 50;

/// The documents of [`parse`], with the texts of their config files.
pub(crate) fn read(file: &Path) -> anyhow::Result<Vec<Document>> {
    let mut documents = parse(file)?;
    documents
        .iter_mut()
        .try_for_each(Document::embed_config_files)?;
    Ok(documents)
}

/// Reads the documents of a file, or of standard input for `-`.
pub(crate) fn parse(file: &Path) -> anyhow::Result<Vec<Document>> {
    let source = if file == Path::new("-") {
        Path::new("/dev/stdin")
    } else {
        file
    };
    let text = regency_runtime::text::read_file(source).map_err(anyhow::Error::from);
    text.and_then(|text| Document::parse_all(file, &text))
        .with_context(|| file.display().to_string())
}

/// Gives an app or job the application that its files declare. Fails if it names another.
pub(crate) fn set_application(
    definition: &mut Map<String, Value>,
    name: &str,
) -> anyhow::Result<()> {
    match definition.insert("application".to_owned(), name.into()) {
        Some(own) if !own.is_null() && own != name => bail!(
            "{} has the application {own}, but the files declare '{name}'; remove that field",
            definition.get("id").unwrap_or_default()
        ),
        _ => Ok(()),
    }
}

/// The treatment of unknown fields in a definition.
#[derive(Debug, Clone, Copy)]
pub(crate) enum UnknownFieldPolicy {
    Warn,
    /// `advice` tells the user how to have the fields accepted.
    Refuse {
        advice: &'static str,
    },
}

impl UnknownFieldPolicy {
    pub(crate) fn refuse_unless(ignore_unknown_fields: bool) -> Self {
        if ignore_unknown_fields {
            Self::Warn
        } else {
            Self::Refuse {
                advice: "add --ignore-unknown-fields",
            }
        }
    }
}

/// Prints the warnings about a file. Fails if the file has unknown fields and `policy` refuses them.
pub(crate) fn report_warnings(
    file: &Path,
    warnings: &[FieldWarning],
    policy: UnknownFieldPolicy,
) -> anyhow::Result<()> {
    let name = file.display();
    let mut stderr = std::io::stderr();
    let is_error = |it: &FieldWarning| {
        it.is_unknown_field && matches!(policy, UnknownFieldPolicy::Refuse { .. })
    };
    for warning in warnings.iter().take(WARNINGS_MAX) {
        let is_line_unknown = warning.line == 0;
        let line = if is_line_unknown {
            String::new()
        } else {
            format!(":{}", warning.line)
        };
        let level = if is_error(warning) {
            "error"
        } else {
            "warning"
        };
        writeln!(
            stderr,
            "{}",
            printable(&format!("{name}{line}: {level}: {}", warning.text))
        )?;
    }
    if warnings.len() > WARNINGS_MAX {
        writeln!(stderr, "and {} more", warnings.len() - WARNINGS_MAX)?;
    }
    if let UnknownFieldPolicy::Refuse { advice } = policy {
        ensure!(
            !warnings.iter().any(is_error),
            "{name} has unknown fields, and nothing was changed; correct them, or {advice}"
        );
    }
    Ok(())
}
