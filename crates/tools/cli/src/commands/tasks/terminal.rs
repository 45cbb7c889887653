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
        while let [first, after @ ..] = rest {
            let n_taken = match (*first, after) {
                (ESC, [b'[', sequence @ ..]) => {
                    let is_parameter = |byte: &&u8| matches!(byte, b'0'..=b';');
                    let n_parameter_bytes = sequence
                        .iter()
                        .take(COLOUR_BYTES_MAX)
                        .take_while(is_parameter)
                        .count();
                    match sequence.get(n_parameter_bytes) {
                        None => break,
                        Some(b'm') => {
                            // The three other bytes are `ESC`, `[` and `m`.
                            let n_bytes = n_parameter_bytes + 3;
                            output.extend(&rest[..n_bytes]);
                            n_bytes
                        }
                        Some(_) => {
                            push_escaped(ESC, &mut output);
                            1
                        }
                    }
                }
                (ESC | C1_LEAD, []) => break,
                (C1_LEAD, [control @ 0x80..=0x9f, ..]) => {
                    push_escaped(*control, &mut output);
                    2
                }
                (byte, _) if byte.is_ascii_control() && !b"\n\r\t".contains(&byte) => {
                    push_escaped(byte, &mut output);
                    1
                }
                _ => {
                    output.push(*first);
                    1
                }
            };
            rest = &rest[n_taken..];
        }
        self.pending = rest.to_vec();
        output
    }
}

fn push_escaped(control: u8, output: &mut Vec<u8>) {
    output.extend(format!("\\u{control:04x}").bytes());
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
