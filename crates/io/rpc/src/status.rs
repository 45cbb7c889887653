//! Classification and description of failed gRPC calls.

use std::error::Error;

use tonic::{Code, Status};

/// The class of a failed call, which decides whether it may have been carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallFailure {
    /// No connection could be made: nothing was sent.
    NotConnected,
    /// No answer in time; it may have been carried out.
    Timeout,
    /// The connection broke; it may have been carried out.
    Broken,
    /// The server refused the call.
    Refused,
}

/// Classifies a failed call.
#[must_use]
pub fn classify_failure(status: &Status) -> CallFailure {
    match status.code() {
        Code::DeadlineExceeded => CallFailure::Timeout,
        Code::FailedPrecondition
        | Code::InvalidArgument
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::Unimplemented
        | Code::NotFound
        | Code::AlreadyExists
        | Code::OutOfRange
        | Code::ResourceExhausted
        | Code::DataLoss => CallFailure::Refused,
        Code::Unavailable if causes(status).any(|e| e.is::<tonic::ConnectError>()) => {
            CallFailure::NotConnected
        }
        Code::Unavailable
        | Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::Aborted
        | Code::Internal => CallFailure::Broken,
    }
}

/// The message of a failed call with those of its causes, in one line.
#[must_use]
pub fn describe(status: &Status) -> String {
    let mut text = format!("{:?}: {}", status.code(), status.message());
    for cause in causes(status) {
        let cause = cause.to_string();
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

fn causes<'a>(status: &'a Status) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(status.source(), |error: &&'a (dyn Error + 'static)| {
        (*error).source()
    })
}

#[cfg(test)]
mod tests {
    use regency_testkit::loopback::unique_address;

    use super::*;
    use crate::proto::regency::raft::v1::IdentifyRequest;
    use crate::proto::regency::raft::v1::raft_client::RaftClient;

    #[tokio::test]
    async fn a_closed_port_is_distinguished_from_a_broken_connection() {
        // Bound and dropped immediately, so nothing listens on this address.
        let address = std::net::TcpListener::bind((unique_address(), 0))
            .and_then(|listener| listener.local_addr())
            .expect("loopback");
        let channel =
            crate::channel(&address.to_string(), &crate::ChannelSettings::default()).expect("ok");
        let status = RaftClient::new(channel)
            .identify(IdentifyRequest::default())
            .await
            .expect_err("nobody listens");
        assert_eq!(
            classify_failure(&status),
            CallFailure::NotConnected,
            "{}",
            describe(&status)
        );
        assert_eq!(
            classify_failure(&Status::unavailable("gone")),
            CallFailure::Broken
        );
        assert_eq!(
            classify_failure(&Status::failed_precondition("no")),
            CallFailure::Refused
        );
    }
}
