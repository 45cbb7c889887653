//! The client of OpenID providers, for masters and for `regency login`.
//!
//! | type | job |
//! |---|---|
//! | [`Providers`] | the documents and keys of providers, and the verification of a token with them |
//! | [`OAuthClient`] | the device flow and the code flow, each of which ends with an ID token |
//! | [`UnverifiedToken`] | a JWT as it was presented |
//!
//! No error of this crate contains a token, a code or a secret.

mod flows;
mod http;
mod providers;
mod signature;
mod token;

pub use flows::{CodeSecrets, DevicePrompt, OAuthClient};
pub use http::ProviderError;
pub use providers::{Providers, VerificationError};
pub use token::{Claims, TokenFault, UnverifiedToken};
