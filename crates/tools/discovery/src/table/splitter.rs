//! The splitter of one JSON line of a master's stream into endpoints, apps, stable ports and hosts. It works as the
//! bytes arrive, so that a line that lists the whole cluster is never in memory as text.
//!
//! It only follows strings and brackets. Each byte goes to an item or to the envelope, whose parsers check the syntax.
//!
//! For example, the line `{"index":7,"apps":[{"id":"/a"}]}` has one *item*, `{"id":"/a"}`. What remains is its *envelope*,
//! `{"index":7,"apps":[{}]}`.

/// The depths within the line's object, and within one of its arrays.
const FIELD_DEPTH: usize = 1;
const ITEM_DEPTH: usize = 2;

#[derive(Debug, Clone, Copy)]
pub(super) enum ItemKind {
    Endpoint,
    App,
    StablePort,
    Host,
}

#[derive(Debug, Clone, Copy, Default)]
enum StringState {
    #[default]
    OutsideString,
    InString,
    AfterBackslash,
}

#[derive(Debug, Default)]
pub(super) struct Splitter {
    /// The line with `{}` in place of each item.
    envelope: Vec<u8>,
    item: Vec<u8>,
    /// `None` between items.
    item_kind: Option<ItemKind>,
    /// The offset in `envelope` of the last string at [`FIELD_DEPTH`]. Inside an array, that string names the array.
    field_name_offset: usize,
    /// The number of open brackets and braces.
    depth: usize,
    string_state: StringState,
}

impl Splitter {
    /// Consumes one byte. If the byte completes an item, returns the kind and the text of that item.
    pub(super) fn push(&mut self, byte: u8) -> Option<(ItemKind, &[u8])> {
        match (self.string_state, byte) {
            (StringState::OutsideString, b'{' | b'[') => self.open_bracket(byte),
            (StringState::OutsideString, b'}' | b']') => self.depth = self.depth.saturating_sub(1),
            (StringState::OutsideString, b'"') => self.open_string(),
            (StringState::InString, b'"') => self.string_state = StringState::OutsideString,
            (StringState::InString, b'\\') => self.string_state = StringState::AfterBackslash,
            (StringState::AfterBackslash, _) => self.string_state = StringState::InString,
            _ => {}
        }
        let Some(kind) = self.item_kind else {
            self.envelope.push(byte);
            return None;
        };
        self.item.push(byte);
        if self.depth > ITEM_DEPTH {
            return None;
        }
        self.item_kind = None;
        self.envelope.extend(b"{}");
        Some((kind, &self.item))
    }

    pub(super) fn envelope(&self) -> &[u8] {
        &self.envelope
    }

    fn open_string(&mut self) {
        if self.depth == FIELD_DEPTH {
            self.field_name_offset = self.envelope.len();
        }
        self.string_state = StringState::InString;
    }

    fn open_bracket(&mut self, bracket: u8) {
        if self.depth == ITEM_DEPTH && bracket == b'{' {
            self.item.clear();
            self.item_kind = match &self.envelope[self.field_name_offset..] {
                field if field.starts_with(br#""endpoints""#) => Some(ItemKind::Endpoint),
                field if field.starts_with(br#""apps""#) => Some(ItemKind::App),
                field if field.starts_with(br#""stable_ports""#) => Some(ItemKind::StablePort),
                field if field.starts_with(br#""hosts""#) => Some(ItemKind::Host),
                _ => None,
            };
        }
        self.depth += 1;
    }
}
