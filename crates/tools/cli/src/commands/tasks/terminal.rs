//! Filter for task output on a terminal: colours pass, and all other control sequences are escaped.
//!
//! A colour sequence is `ESC [ PARAMETERS m`, such as `ESC [ 31 m` for red. Any other control character except line
//! ends and tabs is printed as text, such as `\u001b`.

const ESC: u8 = 0x1b;
/// In UTF-8, the first byte of the controls U+0080 to U+009F.
const C1_LEAD: u8 = 0xc2;
/// Longest sequence of Select Graphic Rendition (ECMA-48, 8.3.117) that passes.
const COLOUR_BYTES_MAX: usize = 64;

/// Filters output that comes in pieces.
#[derive(Debug, Default)]
pub(super) struct TerminalFilter {
    /// The beginning of a sequence whose end is still to come.
    pending: Vec<u8>,
}

impl TerminalFilter {
    /// Returns the bytes to print. An incomplete sequence at the end of the piece is kept for the next call.
    pub(super) fn filter(&mut self, piece: &[u8]) -> Vec<u8> {
        let input = [&std::mem::take(&mut self.pending), piece].concat();
        let mut rest = &input[..];
        let mut output = Vec::with_capacity(input.len());
        while let Some((token, after)) = split_token(rest) {
            match token {
                Token::Harmless(bytes) => output.extend(bytes),
                Token::Control(code) => output.extend(format!("\\u{code:04x}").bytes()),
            }
            rest = after;
        }
        self.pending = rest.to_vec();
        output
    }
}

enum Token<'a> {
    /// A byte of text, or a whole colour sequence.
    Harmless(&'a [u8]),
    Control(u8),
}

/// The first token, and the bytes after it. `None` if more input is needed.
fn split_token(input: &[u8]) -> Option<(Token<'_>, &[u8])> {
    match input {
        [] | [ESC | C1_LEAD] => None,
        [ESC, b'[', ..] => split_control_sequence(input),
        [C1_LEAD, code @ 0x80..=0x9f, after @ ..] => Some((Token::Control(*code), after)),
        [code, after @ ..] if code.is_ascii_control() && !b"\n\r\t".contains(code) => {
            Some((Token::Control(*code), after))
        }
        [_, after @ ..] => Some((Token::Harmless(&input[..1]), after)),
    }
}

/// As [`split_token`], for input that begins with `ESC [`.
fn split_control_sequence(input: &[u8]) -> Option<(Token<'_>, &[u8])> {
    const PREFIX_BYTES: usize = 2;
    let n_parameter_bytes = input[PREFIX_BYTES..]
        .iter()
        .take(COLOUR_BYTES_MAX)
        .take_while(|byte| matches!(byte, b'0'..=b';'))
        .count();
    let last = PREFIX_BYTES + n_parameter_bytes;
    Some(match input.get(last)? {
        b'm' => (Token::Harmless(&input[..=last]), &input[last + 1..]),
        _ => (Token::Control(ESC), &input[1..]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_colours_pass_in_whatever_pieces_they_come() {
        let written = "\x1b[1;31m§red\x1b[m\t\x1b[2J\x1b]0;title\x07\u{9b}2J\r\n";
        let expected = "\x1b[1;31m§red\x1b[m\t\\u001b[2J\\u001b]0;title\\u0007\\u009b2J\r\n";
        for size in 1..=written.len() {
            let mut filter = TerminalFilter::default();
            let pieces = written.as_bytes().chunks(size);
            let output: Vec<u8> = pieces.flat_map(|piece| filter.filter(piece)).collect();
            assert_eq!(output, expected.as_bytes(), "{size}");
        }
    }
}
