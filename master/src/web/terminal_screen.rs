//! The screen of a terminal on a web page. It is emulated here, so that a task's output reaches the browser only as text.
//!
//! The crate `avt` is the emulator. A *frame* is the whole screen with its scrollback, as *spans*: runs of text with
//! one style.

use avt::{Color, Pen, Terminal};
use regency_api::exec::WindowSize;
use serde_json::{Value, json};

const SCROLLBACK_ROWS: usize = 300;
/// The number of characters that the emulator gets in one call. A few characters can write thousands of rows, and
/// avt trims the rows only after each call (`Terminal::with_scrollback`).
const FEED_CHARS: usize = 32;

/// The CSS classes for colour, weight and inversion; each may be empty.
type Style = [&'static str; 3];
const PLAIN: Style = [""; 3];

pub(super) struct TerminalScreen {
    terminal: Terminal,
    /// The beginning of a character whose end is still to come.
    incomplete_character: Vec<u8>,
}

impl TerminalScreen {
    pub(super) fn new(size: WindowSize) -> Result<Self, avt::InvalidSize> {
        Ok(Self {
            terminal: Terminal::with_scrollback(
                size.columns.into(),
                size.rows.into(),
                Some(SCROLLBACK_ROWS),
            )?,
            incomplete_character: Vec::new(),
        })
    }

    pub(super) fn write(&mut self, output: &[u8]) {
        let mut bytes = [&self.incomplete_character, output].concat();
        let n_incomplete_bytes = bytes
            .utf8_chunks()
            .last()
            .map_or(0, |it| it.invalid().len());
        self.incomplete_character = bytes.split_off(bytes.len() - n_incomplete_bytes);
        let text = String::from_utf8_lossy(&bytes);
        let n_rows = SCROLLBACK_ROWS + self.terminal.screen().visible_rows().len();
        let chars: Vec<char> = lines_with_effect(&text, n_rows)
            .flat_map(str::chars)
            .collect();
        for piece in chars.chunks(FEED_CHARS) {
            self.terminal.feed(String::from_iter(piece));
        }
    }

    /// All rows, as pairs of CSS classes and text.
    pub(super) fn frame(&self) -> Value {
        let screen = self.terminal.screen();
        let cursor = self.terminal.cursor();
        let cursor_row = screen.all_rows().count() - screen.visible_rows().len() + cursor.row;
        let mut spans: Vec<(Style, String)> = Vec::new();
        for (y, row) in screen.all_rows().enumerate() {
            let mut characters = Vec::new();
            for (x, cell) in row.cells().iter().enumerate() {
                // The second half of a wide character has no width.
                if cell.width() > 0 {
                    let is_cursor = cursor.visible && x == cursor.col && y == cursor_row;
                    characters.push((cell_style(cell.pen(), is_cursor), cell.char()));
                }
            }
            while characters.last() == Some(&(PLAIN, ' ')) {
                characters.pop();
            }
            characters.push((PLAIN, '\n'));
            for (style, character) in characters {
                match spans.last_mut() {
                    Some((last_style, text)) if *last_style == style => text.push(character),
                    _ => spans.push((style, character.into())),
                }
            }
        }
        json!({"spans": spans, "applicationKeys": self.terminal.cursor_key_app_mode(), "bracketedPaste": self.terminal.bracketed_paste_mode()})
    }
}

/// The lines of `text` that can affect a terminal which keeps `n_rows`. The others would scroll out immediately.
fn lines_with_effect(text: &str, n_rows: usize) -> impl Iterator<Item = &str> {
    let first_kept_line = text.matches('\n').count().saturating_sub(n_rows);
    let lines = text.split_inclusive('\n').enumerate();
    lines.filter_map(move |(n, line)| {
        // The first line may end an escape sequence that began in earlier output.
        let may_have_escape_sequence = n == 0 || line.contains('\x1b');
        (n >= first_kept_line || may_have_escape_sequence).then_some(line)
    })
}

/// Colours are those of the pages, which are legible in both of their themes.
fn cell_style(pen: &Pen, is_cursor: bool) -> Style {
    let colour = match pen.foreground() {
        Some(Color::Indexed(n @ 0..16)) => {
            // The ANSI colours are black, red, green, yellow, blue, magenta, cyan and white, then their bright forms.
            // Magenta is shown as red, cyan as blue, and black and white as ordinary text.
            ["", "red", "green", "yellow", "blue", "red", "blue", ""][usize::from(n % 8)]
        }
        _ => "",
    };
    let weight = if pen.is_bold() { "bold" } else { "" };
    // The cursor inverts its cell, also one that is inverted already.
    let is_inverted = pen.is_inverse() != is_cursor;
    let inversion = if is_inverted { "inverse" } else { "" };
    [colour, weight, inversion]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_lines_do_not_change_the_screen() {
        let lines: String = (0..1000).map(|n| format!("{n}\r\n")).collect();
        let output = format!("{lines}\x1b[31m{lines}");
        let [whole, in_pieces] = [output.len(), 10].map(|size| {
            let mut screen = TerminalScreen::new(WindowSize {
                rows: 2,
                columns: 10,
            })
            .expect("a size");
            output
                .as_bytes()
                .chunks(size)
                .for_each(|it| screen.write(it));
            let spans = screen.frame()["spans"].as_array().expect("a list").clone();
            // Two for each row.
            spans[spans.len() - 2 * SCROLLBACK_ROWS..].to_vec()
        });
        assert_eq!(whole, in_pieces);
    }

    #[test]
    fn the_screen_is_the_same_in_whatever_pieces_the_output_comes() {
        let output = "old\x1b[2J\x1b[H\x1b]0;title\x07\x1b[31m§界\x1b[m\r\n$";
        // A cleared screen moves into the scrollback.
        let expected = json!([
            [["", "", ""], "old\n"],
            [["red", "", ""], "§界"],
            [["", "", ""], "\n$"],
            [["", "", "inverse"], " "],
            [["", "", ""], "\n"]
        ]);
        for size in 1..=output.len() {
            let mut screen = TerminalScreen::new(WindowSize {
                rows: 2,
                columns: 10,
            })
            .expect("a size");
            output
                .as_bytes()
                .chunks(size)
                .for_each(|it| screen.write(it));
            assert_eq!(screen.frame()["spans"], expected, "{size}");
        }
    }
}
