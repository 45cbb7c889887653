//! Authentication, authorization and rate limits of HTTP requests.
