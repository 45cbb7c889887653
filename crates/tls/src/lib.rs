//! TLS of all listeners and clients, and the identities in certificates.
