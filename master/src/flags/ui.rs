//! Flags of the web pages.

use std::time::Duration;

use super::duration::positive;

/// Flags of the web pages.
#[derive(Debug, Clone, clap::Args)]
pub struct UiFlags {
    /// Web pages of this master.
    #[arg(long, value_enum, default_value_t = Ui::ReadOnly, value_name = "MODE")]
    pub ui: Ui,

    /// Most pages that this master keeps up to date in browsers at once. All who look at the same page with the
    /// same permissions count as one; further pages show news when they are reloaded.
    #[arg(long, default_value_t = 200, value_name = "N")]
    pub ui_live_pages_max: usize,

    /// Most browsers that this master sends updates to at once. All tabs of a browser count as one.
    #[arg(long, default_value_t = 1000, value_name = "N")]
    pub ui_streams_max: u16,

    /// How long a search in a table may take; the page then shows what was found so far.
    #[arg(long, default_value = "2secs", value_parser = positive, value_name = "TIME")]
    pub ui_search_timeout: Duration,
}

/// What the web pages may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Ui {
    /// There are none.
    Off,
    /// They show the cluster and change nothing.
    ReadOnly,
    /// They also kill tasks, tear down frameworks, and drain and reactivate agents.
    Full,
}
