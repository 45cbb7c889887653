//! The regular expressions of constraints, and the bound on what one request may compile.
//!
//! fancy-regex compiles a plain pattern to one automaton. A pattern with look-around or back
//! references *backtracks*, and each of its plain parts may become an automaton. The memory is
//! estimated from the syntax tree before anything is compiled: `\w{15}` counts as 15 large classes
//! of 64 KiB, or about 1 MiB.

use fancy_regex::{Assertion, Expr, Regex, RegexBuilder};

use crate::Error;

/// Size of one automaton. A pattern that backtracks may have many.
const AUTOMATON_BYTES_MAX: usize = 1 << 20;
/// Steps of a pattern with look-around or back references on one value; beyond them the agent fails the constraint.
const BACKTRACKS_MAX: usize = 10_000;
/// Estimated size of all compiled patterns of one request.
const REQUEST_BYTES_MAX: usize = 128 << 20;
/// The estimate for an empty automaton with its caches.
const EMPTY_AUTOMATON_BYTES: usize = 8 << 10;
/// The estimate for one character.
const CHARACTER_BYTES: usize = 128;
/// The estimate for `.`, and for a class such as `\d` or `[^a]`.
const SMALL_CLASS_BYTES: usize = 4 << 10;
/// The estimate for a class that ranges over all of Unicode, such as `\w`.
const LARGE_CLASS_BYTES: usize = 64 << 10;
/// A pattern with a capture group also gets a one-pass table (`OnePassEngine::new` in regex-automata).
const CAPTURES_FACTOR: usize = 8;

/// A regular expression that does not compile.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{pattern}' is not a valid regular expression: {reason}")]
pub struct InvalidPattern {
    pattern: String,
    reason: String,
}

/// A regular expression for whole values.
#[derive(Debug, Clone)]
pub(crate) struct Pattern {
    regex: Regex,
    pub(crate) backtracks: bool,
}

impl Pattern {
    pub(crate) fn new(pattern: &str) -> Result<Self, InvalidPattern> {
        let invalid = |error: fancy_regex::Error| InvalidPattern {
            pattern: pattern.to_owned(),
            reason: error.to_string(),
        };
        // Parse the bare pattern first: `a)(b` is valid between parentheses.
        let tree = Expr::parse_tree(pattern).map_err(invalid)?;
        let regex = RegexBuilder::new(&format!("^(?:{pattern})$"))
            .delegate_size_limit(AUTOMATON_BYTES_MAX)
            .backtrack_limit(BACKTRACKS_MAX)
            .build()
            .map_err(invalid)?;
        Ok(Self {
            regex,
            backtracks: needs_backtracking(&tree.expr),
        })
    }

    /// Whether the whole value matches; `None` if matching takes more than `BACKTRACKS_MAX` steps.
    pub(crate) fn matches(&self, value: &str) -> Option<bool> {
        self.regex.is_match(value).ok()
    }
}

/// The memory of the patterns that one request compiles. Ten characters can compile to a megabyte.
#[derive(Debug, Default)]
pub struct PatternBudget {
    used_bytes: usize,
}

impl PatternBudget {
    /// Counts the patterns of the constraints at `field`, before they are compiled.
    ///
    /// # Errors
    /// If the budget does not cover them.
    pub fn charge(&mut self, constraints: &[Vec<String>], field: &str) -> Result<(), Error> {
        for (n, words) in constraints.iter().enumerate() {
            if let [_, operator, pattern] = &words[..]
                && matches!(operator.as_str(), "LIKE" | "UNLIKE")
            {
                self.used_bytes = self.used_bytes.saturating_add(pattern_bytes(pattern));
                if self.used_bytes > REQUEST_BYTES_MAX {
                    let message = format!(
                        "with '{pattern:.100}', the patterns of this request may take more than {REQUEST_BYTES_MAX} bytes when compiled; simplify them, or split the request"
                    );
                    return Err(Error::invalid(format!("{field}({n})"), message));
                }
            }
        }
        Ok(())
    }
}

/// The estimated size of a pattern once it is compiled.
fn pattern_bytes(pattern: &str) -> usize {
    let text_bytes = EMPTY_AUTOMATON_BYTES + pattern.len() * CHARACTER_BYTES;
    // Its length alone exceeds the budget, so it is not worth parsing.
    if text_bytes > REQUEST_BYTES_MAX {
        return text_bytes;
    }
    // Validation reports a pattern that does not parse.
    let Ok(tree) = Expr::parse_tree(pattern) else {
        return text_bytes;
    };
    let node_overhead_bytes = if needs_backtracking(&tree.expr) {
        EMPTY_AUTOMATON_BYTES
    } else {
        0
    };
    let has_captures = tree
        .expr
        .has_descendant_or_self(|it| matches!(it, Expr::Group(_)));
    let factor = if has_captures { CAPTURES_FACTOR } else { 1 };
    expression_bytes(&tree.expr, node_overhead_bytes)
        .saturating_mul(factor)
        .saturating_add(text_bytes)
}

/// The estimated size of a node of the syntax tree, with its children.
/// `node_overhead_bytes` is added for each node but a literal: in a pattern that backtracks, each may become an
/// automaton of its own.
fn expression_bytes(expression: &Expr, node_overhead_bytes: usize) -> usize {
    let children = expression
        .children_iter()
        .map(|it| expression_bytes(it, node_overhead_bytes))
        .fold(0, usize::saturating_add);
    let bytes = match expression {
        Expr::Literal { .. } => return CHARACTER_BYTES,
        Expr::Any { .. } => SMALL_CLASS_BYTES,
        // This is fancy-regex's name for a character class.
        Expr::Delegate { inner, casei } => class_bytes(inner, *casei),
        // A repetition is unrolled up to its upper bound, or without one to its lower bound.
        Expr::Repeat {
            lo, hi: usize::MAX, ..
        } => children.saturating_mul(*lo.max(&1)),
        Expr::Repeat { hi, .. } => children.saturating_mul(*hi.max(&1)),
        // Calls are inlined without a bound (`max_prog_size` in fancy-regex).
        Expr::SubroutineCall(_) => usize::MAX,
        _ => children.saturating_add(CHARACTER_BYTES),
    };
    bytes.saturating_add(node_overhead_bytes)
}

/// The estimated size of a character class, such as `[a-z]` or `\w`.
fn class_bytes(class: &str, ignores_case: bool) -> usize {
    let n_large: usize = [r"\w", r"\W", r"\p", r"\P"]
        .iter()
        .map(|it| class.matches(it).count())
        .sum();
    // An escape or a negation may include characters beyond ASCII.
    let lists_only_ascii = class.is_ascii() && !class.contains(['\\', '^']);
    let base = if lists_only_ascii {
        0
    } else if ignores_case {
        LARGE_CLASS_BYTES
    } else {
        SMALL_CLASS_BYTES
    };
    base + class.len() * CHARACTER_BYTES + n_large * LARGE_CLASS_BYTES
}

/// Whether a pattern has any part beyond those of a plain regular expression.
fn needs_backtracking(expression: &Expr) -> bool {
    expression.has_descendant_or_self(|part| {
        !matches!(
            part,
            Expr::Empty
                | Expr::Any { .. }
                | Expr::Literal { .. }
                | Expr::Delegate { .. }
                | Expr::Concat(_)
                | Expr::Alt(_)
                | Expr::Group(_)
                | Expr::Repeat { .. }
                | Expr::Assertion(Assertion::StartText | Assertion::EndText)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_room_for_many_plain_patterns_and_for_few_large_ones() {
        for (pattern, count, is_covered) in [
            (r"web-[0-9]+\..*", 5_000, true),
            (r"(?!db)\w+", 1_000, true),
            (r"\w{15}", 32, true),
            (r"\w{15}", 200, false),
            (&r"(?=\w{15})".repeat(200), 1, false),
            (r"(a\g<1>?\g<1>?\g<1>?)", 1, false),
        ] {
            let words = ["rack", "LIKE", pattern].map(str::to_owned).to_vec();
            let result = PatternBudget::default().charge(&vec![words; count], "/constraints");
            assert_eq!(result.is_ok(), is_covered, "{count} of {pattern}");
        }
    }
}
