//! Authentication, authorization, and limits of rate and memory for HTTP requests, for masters and agents alike.
//!
//! An HTTP server passes each request to [`Access::admit`] and gets a [`Caller`]. Before it acts, it names action and
//! object to [`Caller::authorize`]. Nothing here needs a quorum or writes to the replicated log.

mod access;
mod body;
mod caller;
mod credential;
mod cross_site;
mod denied;
mod flags;
mod issued;
pub mod metrics;
pub mod peer;
mod policy_files;
mod rate_limit;
mod realm;
mod refusals;
mod secrets;
pub mod sign_on;

pub use access::{Access, AccessStatus};
pub use body::BodyRule;
pub use caller::Caller;
pub use denied::AccessDenied;
pub use flags::{AccessFlags, Authorization};
pub use issued::{ISSUED_TOKEN_PREFIX, IssuedTokens};
pub use policy_files::LoadError;
pub use realm::{Realm, ServerKind};
pub use refusals::RefusalRecord;
pub use regency_acl::{Action, operation};
pub use secrets::SecretDigest;
