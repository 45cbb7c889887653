//! The driver's side of the master stream: received messages become inputs of the state machine, whose output is sent.
//!
//! The *driver* is the event loop around the agent's state machine. The agent *attaches* to the leading master by
//! opening a stream and sending an `Attach` message. The master may then request a *Resync*, the full list of what the
//! agent runs. The driver leaves a stream if the master sends an invalid message or stops reading.
//!
//! The driver also passes status between the master and `regency discovery`, a separate process on this machine that
//! listens on local ports and forwards their connections to the instances of apps.

use prost::Message as _;
use regency_agent_core::{AgentMessage, Input, StreamNo};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::proto::regency::agent::v1::master_message::Message as WireMessage;
use tokio::sync::mpsc;

use super::Driver;
use super::batch::Batch;
use crate::containerizer::docker;
use crate::metrics::counters;
use crate::session::attach::{LeaveRequest, StreamEvent, must_drop_to_keep_reserve};
use crate::session::convert;
use crate::session::host::Host;
use crate::session::resync;
use crate::state::discovery::Attachment;

impl<H: Host> Driver<H> {
    /// Turns an event of a stream into an input of `batch`.
    pub(super) fn add_stream_event(&mut self, event: StreamEvent, batch: &mut Batch) {
        match event {
            StreamEvent::Opened(stream, outbound) => {
                self.stream = Some((stream, outbound));
                batch.inputs.push(Input::StreamOpened(stream));
            }
            StreamEvent::Received(stream, message) => self.add_message(stream, message, batch),
            StreamEvent::Receiving(stream) => batch.inputs.push(Input::Receiving(stream)),
            StreamEvent::Closed(stream) => {
                self.drop_sender_if_current(stream);
                batch.inputs.push(Input::StreamClosed(stream));
            }
        }
    }

    /// Turns a master's message into an input of `batch`, or leaves the stream if the message is invalid.
    fn add_message(
        &mut self,
        stream: StreamNo,
        mut message: rpc::MasterMessage,
        batch: &mut Batch,
    ) {
        batch.bytes += message.encoded_len();
        self.take_driver_fields(&mut message);
        match convert::from_master(message, &self.constants.support) {
            // The fence names the sender's cluster and term, so that the state machine can detect a stale master.
            Ok((fence, mut message)) => {
                if let Some(grace) = self.constants.docker_stop_timeout {
                    docker::set_default_grace(&mut message, grace);
                }
                counters::count_master_message(&message, &self.core.durable().executors, |id| {
                    self.executor_streams.is_open(id)
                });
                batch.inputs.push(Input::Received(stream, fence, message));
            }
            Err(error) => {
                self.leave_stream(
                    stream,
                    format!("invalid message from master: {error}"),
                    None,
                );
            }
        }
    }

    /// Keeps the fields of a message that are for the driver, and not for the state machine.
    fn take_driver_fields(&mut self, message: &mut rpc::MasterMessage) {
        match &mut message.message {
            Some(WireMessage::Attached(attached)) => {
                self.master_hostname = std::mem::take(&mut attached.master_hostname);
            }
            Some(WireMessage::ResyncRequest(request)) => {
                self.reservations.known_volumes = std::mem::take(&mut request.known_volumes);
            }
            _ => {}
        }
    }

    /// Sends a message of the state machine, if the stream is still the one in use. The message is first adjusted for
    /// what only the driver knows, such as the stored reservations and the condition of the disk.
    pub(super) fn send(&mut self, stream: StreamNo, message: AgentMessage) {
        let Some((current, outbound)) = &self.stream else {
            return;
        };
        if *current != stream {
            return;
        }
        let agent_id = self.core.durable().agent_id.as_ref();
        let mut message = convert::to_master(message, &self.constants, agent_id);
        // The last places in the outbound queue are reserved for messages that must arrive. Pongs and messages of
        // executors may be lost, so they are dropped when only that reserve is left.
        if must_drop_to_keep_reserve(&message, outbound) {
            ::metrics::counter!(crate::metrics::MESSAGES_SHED_TOTAL).increment(1);
            return;
        }
        // A cluster that was restored from a backup requests an *inventory*: a Resync that also has the last statuses
        // of tasks, the frameworks and the reservations. This call leaves all other messages unchanged.
        self.complete_inventory(&mut message);
        let are_checkpoints_failing = self.outage.is_some();
        if are_checkpoints_failing
            && let Some(rpc::agent_message::Message::Attach(attach)) = &mut message.message
        {
            // An `Attach` has the sequence numbers of the last checkpointed command and report, and a digest of the
            // tasks in memory. The digest now includes changes that are not checkpointed, so it is left out. Otherwise
            // the masters would report the mismatch as a bug.
            attach.digest.clear();
        }
        for message in resync::split_if_too_large(message) {
            // Lost messages are sent again after the next attachment, when both sides compare sequence numbers.
            match outbound.try_send(message) {
                Ok(()) => {}
                // The stream ended; an event will report that shortly.
                Err(mpsc::error::TrySendError::Closed(_)) => return,
                Err(mpsc::error::TrySendError::Full(_)) => {
                    let reason = "the master does not read what this agent sends";
                    return self.leave_stream(stream, reason.to_owned(), None);
                }
            }
        }
    }

    /// Lets `regency discovery` know whether the agent is attached. In the other direction, reports to the master when
    /// the set of ports that `regency discovery` could not bind has changed. That report does not wait for the next
    /// ping, because the placement of tasks depends on those ports.
    pub(super) fn report_discovery(&mut self) {
        let is_attached = self.core.attached_to().is_some();
        let status = &self.constants.discovery;
        status.set_attachment(Attachment {
            cluster: self.core.durable().cluster,
            is_attached,
        });
        if is_attached
            && let Some((stream, _)) = self.stream
            && status.take_ports_changed()
        {
            // A pong carries those ports. With the number 0 it confirms no command.
            self.send(stream, AgentMessage::Pong { command_seq: 0 });
        }
    }

    /// Returns the sender of the stream to the leader, if this agent is attached.
    pub(super) fn attached_stream(&self) -> Option<mpsc::Sender<rpc::AgentMessage>> {
        self.core.attached_to()?;
        self.stream.as_ref().map(|(_, outbound)| outbound.clone())
    }

    fn drop_sender_if_current(&mut self, stream: StreamNo) {
        if matches!(&self.stream, Some((current, _)) if *current == stream) {
            self.stream = None;
        }
    }

    /// Gives a stream up, to look for another master. `hint` is the `host:port` of the master to try first.
    pub(super) fn leave_stream(&mut self, stream: StreamNo, reason: String, hint: Option<String>) {
        self.drop_sender_if_current(stream);
        // The channel is full only when streams end faster than they can be left; this stream is then ending anyway.
        let _ = self.leave_requests.try_send(LeaveRequest {
            stream,
            why: reason,
            hint,
        });
    }
}
