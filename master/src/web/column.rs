//! Columns of the web UI's tables: how each kind of value is rendered, searched and sorted.

use maud::{Markup, html};
use regency_resources::Quantities;
use regency_types::WallTime;

use super::bars::used_share_bar;
use super::fragments::{RESOURCES, amount_text, clip_name, time_element};

/// A column of rows `T`.
pub(super) struct Column<T> {
    pub(super) name: &'static str,
    value: CellValue<T>,
    /// Replaces the default rendering of a cell. Search and sorting still use `value`.
    renderer: Option<fn(&T) -> Markup>,
    hidden_if_empty: bool,
}

/// The kind of a column's values, with their accessor. Only text is searched.
enum CellValue<T> {
    Text(fn(&T) -> String),
    /// Content that is neither searched nor sorted, such as links.
    Markup(fn(&T) -> Markup),
    Number(fn(&T) -> f64),
    Time(fn(&T) -> Option<WallTime>),
    /// The amount of the resource with this name.
    Amount(&'static str, fn(&T) -> &Quantities),
    /// The amount of the resource with this name, as a share of a total. The accessor returns `[used, total]`.
    Share(&'static str, fn(&T) -> [&Quantities; 2]),
}

impl<T> Column<T> {
    fn new(name: &'static str, value: CellValue<T>) -> Self {
        Self {
            name,
            value,
            renderer: None,
            hidden_if_empty: false,
        }
    }

    pub(super) fn text(name: &'static str, text: fn(&T) -> String) -> Self {
        Self::new(name, CellValue::Text(text))
    }

    pub(super) fn markup(name: &'static str, render: fn(&T) -> Markup) -> Self {
        Self::new(name, CellValue::Markup(render))
    }

    pub(super) fn number(name: &'static str, number: fn(&T) -> f64) -> Self {
        Self::new(name, CellValue::Number(number))
    }

    pub(super) fn time(name: &'static str, time: fn(&T) -> Option<WallTime>) -> Self {
        Self::new(name, CellValue::Time(time)).hidden_if_empty()
    }

    /// One column for each resource.
    pub(super) fn amounts(accessor: fn(&T) -> &Quantities) -> [Self; 4] {
        RESOURCES.map(|(name, title)| Self {
            hidden_if_empty: name == "gpus",
            ..Self::new(title, CellValue::Amount(name, accessor))
        })
    }

    /// One column for each resource, with the used amount and the total.
    pub(super) fn shares(accessor: fn(&T) -> [&Quantities; 2]) -> [Self; 4] {
        RESOURCES.map(|(name, title)| Self {
            hidden_if_empty: name == "gpus",
            ..Self::new(title, CellValue::Share(name, accessor))
        })
    }

    pub(super) fn rendered_by(mut self, renderer: fn(&T) -> Markup) -> Self {
        self.renderer = Some(renderer);
        self
    }

    pub(super) fn hidden_if_empty(mut self) -> Self {
        self.hidden_if_empty = true;
        self
    }

    pub(super) fn is_displayed(&self, rows: &[T]) -> bool {
        let has_value = |row| match self.value {
            CellValue::Text(text) => !text(row).is_empty(),
            CellValue::Markup(render) => !render(row).0.is_empty(),
            CellValue::Number(_) => true,
            CellValue::Time(time) => time(row).is_some(),
            CellValue::Amount(name, accessor) => accessor(row).has(name),
            CellValue::Share(name, accessor) => {
                let [_used, total] = accessor(row);
                total.has(name)
            }
        };
        !self.hidden_if_empty || rows.iter().any(has_value)
    }

    pub(super) fn is_numeric(&self) -> bool {
        matches!(self.value, CellValue::Number(_) | CellValue::Amount(..))
    }

    /// Whether the row's cell in this column contains `word`, which must be in lower case.
    pub(super) fn contains(&self, row: &T, word: &str) -> bool {
        matches!(self.value, CellValue::Text(text) if text(row).to_lowercase().contains(word))
    }

    pub(super) fn sort(&self, rows: &mut [T]) {
        match self.value {
            CellValue::Text(text) => {
                rows.sort_by_cached_key(|row| natural_sort_key(&clip_name(&text(row))))
            }
            CellValue::Markup(_) => {}
            CellValue::Number(number) => rows.sort_by(|a, b| number(a).total_cmp(&number(b))),
            CellValue::Time(time) => rows.sort_by_cached_key(time),
            CellValue::Amount(name, accessor) => {
                rows.sort_by_cached_key(|row| accessor(row).get(name))
            }
            CellValue::Share(name, accessor) => {
                rows.sort_by_cached_key(|row| accessor(row).map(|quantities| quantities.get(name)))
            }
        }
    }

    pub(super) fn cell(&self, row: &T) -> Markup {
        if let Some(renderer) = self.renderer {
            return renderer(row);
        }
        match self.value {
            CellValue::Text(text) => html! { (clip_name(&text(row))) },
            CellValue::Markup(render) => render(row),
            CellValue::Number(number) => html! { (number(row)) },
            CellValue::Time(time) => time(row).map(time_element).unwrap_or_default(),
            CellValue::Amount(name, accessor) => {
                html! { (amount_text(name, accessor(row).get(name))) }
            }
            CellValue::Share(name, accessor) => {
                let [used, total] = accessor(row).map(|quantities| quantities.get(name));
                used_share_bar(name, used, total)
            }
        }
    }
}

/// A key by which `web-9` comes before `Web-10`: lower case, and each run of digits after its length.
fn natural_sort_key(text: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(text.len() + 4);
    for run in text
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit())
    {
        if run[0].is_ascii_digit() {
            // The `0` keeps the place of digits among other characters; the length puts shorter numbers first.
            key.extend([b'0', u8::try_from(run.len()).unwrap_or(u8::MAX)]);
        }
        key.extend(run.iter().map(u8::to_ascii_lowercase));
    }
    key
}
