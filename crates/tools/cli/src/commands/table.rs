//! Text tables for the output of commands.

use comfy_table::{ColumnConstraint, ContentArrangement, Row, Table, presets};
use regency_telemetry::printable;

/// Maximum width of a table, in terminal columns.
pub(super) const WIDTH: u16 = 100;

/// A table without lines. Text that is too long for its column wraps.
pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    build(ContentArrangement::Dynamic, header, rows).trim_fmt()
}

/// Like [`table`], but the ids in the first column do not wrap, so that they can be copied.
pub(super) fn table_with_ids<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    build(ContentArrangement::Dynamic, header, rows)
        .set_constraints([ColumnConstraint::ContentWidth])
        .trim_fmt()
}

/// Like [`table`], but without wrapping: one line per row, for grep and awk.
pub(super) fn unwrapped_table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    build(ContentArrangement::Disabled, header, rows).trim_fmt()
}

/// Like [`unwrapped_table`], for a number of columns that varies.
pub(super) fn unwrapped_table_of_vecs(
    header: Vec<&str>,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    build(ContentArrangement::Disabled, header, rows).trim_fmt()
}

fn build(
    arrangement: ContentArrangement,
    header: impl Into<Row>,
    rows: impl IntoIterator<Item = impl AsRef<[String]>>,
) -> Table {
    let mut table = Table::new();
    table
        .load_preset(presets::NOTHING)
        .set_content_arrangement(arrangement)
        .set_width(WIDTH)
        .set_header(header);
    for row in rows {
        table.add_row(row.as_ref().iter().map(|cell| printable(cell)));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_stays_whole_while_the_other_columns_wrap() {
        let id = "a".repeat(70);
        let text = table_with_ids(["id", "details"], [[id.clone(), "word ".repeat(40)]]);
        assert!(text.contains(&id), "{text}");
        assert!(
            text.lines().all(|line| line.len() <= usize::from(WIDTH)),
            "{text}"
        );
    }
}
