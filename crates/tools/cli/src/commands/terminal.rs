//! The terminal: temporary modes of standard input, and the form of ids on standard output.

use std::io::{self, IsTerminal as _};

use rustix::termios::{self, LocalModes, OptionalActions, SpecialCodeIndex, Termios};

/// Whether ids are printed in their short forms. A pipe gets the whole ones.
pub(super) fn shows_short_ids() -> bool {
    io::stdout().is_terminal()
}

pub(super) fn task_name(id: &str) -> String {
    if shows_short_ids() {
        regency_api::short_id::task(id)
    } else {
        id.to_owned()
    }
}

pub(super) fn agent_name(id: &str) -> &str {
    if shows_short_ids() {
        regency_api::short_id::agent(id)
    } else {
        id
    }
}

pub(super) fn deployment_name(id: &str) -> &str {
    if shows_short_ids() {
        regency_api::short_id::deployment(id)
    } else {
        id
    }
}

/// Restores the earlier mode when it is dropped.
pub(super) struct TerminalMode(Termios);

impl TerminalMode {
    /// Every key is passed on, Ctrl-C too.
    pub(super) fn raw() -> io::Result<Self> {
        Self::enter(Termios::make_raw)
    }

    pub(super) fn without_echo() -> io::Result<Self> {
        Self::enter(|it| it.local_modes = (it.local_modes - LocalModes::ECHO) | LocalModes::ECHONL)
    }

    /// Input ends with a pause of 0.3 s, even within a line.
    pub(super) fn until_pause() -> io::Result<Self> {
        Self::enter(|it| {
            it.local_modes -= LocalModes::ICANON;
            it.special_codes[SpecialCodeIndex::VMIN] = 0;
            it.special_codes[SpecialCodeIndex::VTIME] = 3;
        })
    }

    fn enter(change: fn(&mut Termios)) -> io::Result<Self> {
        let before = termios::tcgetattr(io::stdin())?;
        let mut mode = before.clone();
        change(&mut mode);
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &mode)?;
        Ok(Self(before))
    }
}

impl Drop for TerminalMode {
    fn drop(&mut self) {
        // `Flush` discards unread input, which was not meant for the local shell. The call fails
        // only if the terminal is gone.
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Flush, &self.0);
    }
}
