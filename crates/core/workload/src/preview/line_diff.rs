//! The diff of lines by which a dry run shows the changed text of a config file.

use regency_api::plan::FieldChange;
use serde_json::Value;

/// Most lines of a [`text_diff`], and characters of each.
pub(super) const DIFF_LINES_MAX: usize = 20;
const DIFF_WIDTH_MAX: usize = 200;
/// A diff gives up its search for a common line once it would skip this many lines of the two texts together.
const DIFF_SEARCH_LINES: usize = 10 * DIFF_LINES_MAX;

/// For the text of a config file, the first lines that are removed and added, with their numbers.
#[must_use]
pub fn text_diff(change: &FieldChange) -> Option<Vec<String>> {
    let is_file_text = change.path.trim_start_matches("run.").starts_with("files[")
        && change.path.ends_with("].text");
    if !is_file_text {
        return None;
    }
    let old_lines = numbered_lines(&change.before);
    let new_lines = numbered_lines(&change.after);
    let mut old = old_lines.as_slice();
    let mut new = new_lines.as_slice();
    let mut diff = Vec::new();
    while diff.len() <= DIFF_LINES_MAX && !(old.is_empty() && new.is_empty()) {
        let (n_removed, n_added) = nearest_common_line(old, new).unwrap_or((old.len(), new.len()));
        for (sign, lines) in [('-', &old[..n_removed]), ('+', &new[..n_added])] {
            for line in lines.iter().take(DIFF_LINES_MAX + 1) {
                let text = line.text.trim_end_matches('\n').replace('\t', "    ");
                diff.push(format!("{sign}{:>4} {text:.DIFF_WIDTH_MAX$}", line.number));
            }
        }
        // Continue after the common line.
        old = old.get(n_removed + 1..).unwrap_or_default();
        new = new.get(n_added + 1..).unwrap_or_default();
    }
    if diff.len() > DIFF_LINES_MAX {
        diff.truncate(DIFF_LINES_MAX);
        diff.push("and more".to_owned());
    }
    Some(diff)
}

struct NumberedLine<'a> {
    number: usize,
    text: &'a str,
}

fn numbered_lines(text: &Value) -> Vec<NumberedLine<'_>> {
    let lines = text.as_str().unwrap_or_default().split_inclusive('\n');
    lines
        .zip(1..)
        .map(|(text, number)| NumberedLine { number, text })
        .collect()
}

/// The indexes in `old` and in `new` of the common line that is reached by skipping the fewest lines.
fn nearest_common_line(
    old: &[NumberedLine<'_>],
    new: &[NumberedLine<'_>],
) -> Option<(usize, usize)> {
    for n_skipped in 0..DIFF_SEARCH_LINES {
        for old_index in 0..=n_skipped {
            let new_index = n_skipped - old_index;
            if let (Some(old_line), Some(new_line)) = (old.get(old_index), new.get(new_index))
                && old_line.text == new_line.text
            {
                return Some((old_index, new_index));
            }
        }
    }
    None
}
