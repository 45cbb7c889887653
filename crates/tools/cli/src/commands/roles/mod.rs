//! The commands that configure roles: `regency quota` and `regency weights`.
//!
//! Both use only Mesos' operator APIs: `/api/v1`, and the endpoints `/roles`, `/quota` and `/weights`.

pub(crate) mod quota;
pub(crate) mod weights;

use anyhow::anyhow;

use super::QueryFlags;
use super::execute::{block_on, print};
use super::table::table;

/// Parses a name and an amount, such as `cpus:4` or `eng/web=1.5`.
pub(super) fn parse_name_and_amount(text: &str, separator: char) -> anyhow::Result<(String, f64)> {
    let syntax_error = || anyhow!("'{text}' is not of the form NAME{separator}NUMBER");
    let (name, amount) = text.trim().split_once(separator).ok_or_else(syntax_error)?;
    let name = name.trim();
    let amount: f64 = amount.trim().parse().map_err(|_| syntax_error())?;
    if name.is_empty() || !amount.is_finite() {
        return Err(syntax_error());
    }
    Ok((name.to_owned(), amount))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_read_and_bad_ones_named() {
        assert_eq!(
            parse_name_and_amount("cpus:0.5", ':').unwrap(),
            ("cpus".to_owned(), 0.5)
        );
        assert_eq!(
            parse_name_and_amount("a/b=2", '=').unwrap(),
            ("a/b".to_owned(), 2.0)
        );
        assert_eq!(
            parse_name_and_amount(" mem : 32 ", ':').unwrap(),
            ("mem".to_owned(), 32.0)
        );
        for bad in ["", "cpus", "cpus=1", ":1", "cpus:", "cpus:x", "cpus:inf"] {
            assert!(
                parse_name_and_amount(bad, ':')
                    .is_err_and(|e| e.to_string().contains(&format!("'{bad}'")))
            );
        }
    }
}
