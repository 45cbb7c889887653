//! Conversion of the scalars in a definition to the types and units of the API.
//!
//! `mem: 2Gi` becomes 2048, `cpus: 500m` becomes 0.5, and `timeoutSeconds: 2m` becomes 120.

use regency_workload::schema::FieldType;
use serde_json::Value;

/// A time with units, such as `1h 30m`, in a field that counts seconds. `path` has a dot after each key.
pub(crate) fn duration_as_seconds(
    value: &Value,
    field_type: &FieldType,
    path: &str,
) -> Option<Value> {
    let counts_seconds = matches!(field_type, FieldType::Number)
        && (path.ends_with("Seconds.") || path.ends_with("maxLaunchDelay."));
    if !counts_seconds {
        return None;
    }
    // The parser reads `M` as months, where people mean minutes.
    let text = value.as_str()?.to_lowercase();
    Some(humantime::parse_duration(&text).ok()?.as_secs_f64().into())
}

/// Coerces a scalar to the type of its field. `spelling` is its text in the file, so that `1.10` in a text field does
/// not become `1.1`. An invalid value is left to the API, whose error names the field.
pub(crate) fn coerce_scalar(
    value: &Value,
    spelling: Option<&str>,
    field_type: &FieldType,
) -> Value {
    let number = match (field_type, value) {
        (FieldType::Text, Value::Number(_) | Value::Bool(_)) => {
            return spelling
                .map_or_else(|| value.to_string(), str::to_owned)
                .into();
        }
        (FieldType::Number, Value::String(text)) => parse_amount(text, &[]),
        (FieldType::Cpus, Value::String(text)) => parse_amount(text, &[("m", 0.001)]),
        (FieldType::Mebibytes, Value::String(text)) => parse_mebibytes(text),
        _ => None,
    };
    number.map_or_else(|| value.clone(), Value::from)
}

/// Whether `text` can be the value of the field `key`, if that field is an amount.
pub(crate) fn is_valid_amount(text: &str, field_type: &FieldType, key: &str) -> bool {
    let value = Value::from(text);
    match field_type {
        // The word of `resourceLimits`.
        FieldType::Cpus | FieldType::Mebibytes if text == "unlimited" => true,
        FieldType::Number | FieldType::Cpus | FieldType::Mebibytes => {
            duration_as_seconds(&value, field_type, &format!("{key}.")).is_some()
                || coerce_scalar(&value, None, field_type).is_number()
        }
        _ => true,
    }
}

/// A size in MiB, from a plain number or one with a unit: `2g`, `2GB` and `2GiB` are all 2048.
fn parse_mebibytes(text: &str) -> Option<f64> {
    if let Some(plain) = parse_amount(text, &[]) {
        return Some(plain);
    }
    // Mesos and Docker count in powers of two, whatever the spelling.
    let units = [
        ("k", 1.0 / 1024.0),
        ("m", 1.0),
        ("g", 1024.0),
        ("t", 1024.0 * 1024.0),
    ];
    let lowercase = text.to_lowercase();
    let with_short_unit = lowercase
        .trim_end()
        .trim_end_matches('b')
        .trim_end_matches('i');
    if !with_short_unit.ends_with(char::is_alphabetic) {
        return None;
    }
    parse_amount(with_short_unit, &units)
}

/// Parses a number that may end in one of `units`, each a suffix with its factor. The result is
/// rounded to six decimals.
fn parse_amount(text: &str, units: &[(&str, f64)]) -> Option<f64> {
    let mut with_unit = units
        .iter()
        .filter_map(|(unit, factor)| Some((text.strip_suffix(unit)?, *factor)));
    let (digits, factor) = with_unit.next().unwrap_or((text, 1.0));
    let number = digits
        .trim()
        .parse::<f64>()
        .ok()
        .filter(|it| it.is_finite())?;
    Some((number * factor * 1e6).round() / 1e6)
}
