//! The names, VIPs and routes that labels give to apps, and their owners.
