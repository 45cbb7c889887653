//! The record of the attempts at one request, from which the retry loop takes its timeout and its final error.

use regency_http::{Answer, Denial};
use tokio::time::Instant;

use crate::denied::Denied;
use crate::failover::Hedged;
use crate::request::Delivery;

#[derive(Default)]
pub(crate) struct AttemptHistory {
    /// Whether any master is known to run, so that there may be a leader soon.
    pub(crate) has_found_master: bool,
    /// Whether any attempt may have been carried out.
    pub(crate) may_be_done: bool,
    /// The connection error to report if no master responds.
    pub(crate) last_error: String,
    /// The last master that responded, and the reason why it did not serve the request.
    pub(crate) last_response: Option<(String, String)>,
    /// The TLS failures in the current round through the masters.
    pub(crate) tls_mismatches: Vec<Denied>,
    /// The time of the first 502 of a master that forwards the request to another cluster.
    pub(crate) peer_unreachable_since: Option<Instant>,
}

impl AttemptHistory {
    /// Records one attempt. Returns the address that responded and its response, or `None` if the next master should be
    /// tried. Fails if the caller is denied access.
    ///
    /// An attempt is *hedged*: if its master is silent, a copy goes to a second master (`was_repeated`). Only one
    /// result comes back, and the other copy may have been carried out too.
    pub(crate) fn record_delivery(
        &mut self,
        hedged: Hedged<Delivery>,
    ) -> Result<Option<(String, Answer)>, Denied> {
        let delivery = hedged.result;
        let denial = Denial::of(&delivery.result);
        let was_admitted = delivery.result.is_ok() && denial.is_none();
        self.may_be_done |= hedged.was_repeated;
        // A second copy counts as a sign of a running master, because it is normally sent only after the client has
        // found a newer leader or a master that responds faster.
        self.has_found_master |= hedged.was_repeated || delivery.was_redirected || was_admitted;

        if let Some(denial) = denial {
            let denied =
                Denied::new(&delivery.address, denial).with_response(delivery.result.as_ref().ok());
            if !denied.is_about_tls() {
                return Err(denied);
            }
            // While a cluster is switched to TLS, another master may fit.
            self.last_error = denied.to_string();
            self.tls_mismatches.push(denied);
            return Ok(None);
        }

        let error = match delivery.result {
            Ok(response) => return Ok(Some((delivery.address, response))),
            Err(error) => error,
        };
        if delivery.was_redirected {
            let reason = format!("its leader does not respond ({error})");
            self.last_response = Some((hedged.master, reason));
        }
        let may_have_arrived = !error.was_not_sent();
        // A refused connection does not replace an earlier timeout as the error to report.
        if may_have_arrived || !self.may_be_done {
            self.last_error = error.to_string();
        }
        self.may_be_done |= may_have_arrived;
        Ok(None)
    }
}
