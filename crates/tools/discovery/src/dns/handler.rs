//! The handling of one DNS message, for both transports: answer, reject or forward.
//!
//! A name in the cluster's zone, such as `leader.mesos`, is answered from the current table of tasks. Any other name is
//! *foreign*: its query is forwarded to the servers of `--resolvers`, or refused if there are none.

use std::net::IpAddr;
use std::sync::Arc;

use hickory_proto::ProtoError;
use hickory_proto::op::ResponseCode;

use super::answer::Question;
use super::counters::{QueryCounters, over_limit_counter};
use super::exchanges::{Exchange, Exchanges};
use super::request::{Request, Transport, normalized_name};
use super::resolvers::{Resolvers, with_id};
use super::response::Response;
use crate::flags::DnsFlags;
use crate::state::State;
use crate::zone;

/// The next step of the transport that received a message.
pub(super) enum TransportAction {
    /// Send the content of the buffer.
    SendBuffer,
    /// Send the result of [`Handler::forward`].
    Forward(Box<ForwardedQuery>),
    Ignore,
}

pub(super) struct ForwardedQuery {
    request: Request,
    packet: Vec<u8>,
    exchange: Arc<Exchange>,
}

pub(super) struct Handler {
    state: Arc<State>,
    counters: QueryCounters,
    resolvers: Resolvers,
    exchanges: Exchanges,
}

impl Handler {
    pub(super) fn new(state: Arc<State>) -> Self {
        Self {
            counters: QueryCounters::new(),
            resolvers: Resolvers::new(state.flags.dns.clone()),
            exchanges: Exchanges::new(state.flags.dns.dns_forwards_max.into()),
            state,
        }
    }

    pub(super) fn flags(&self) -> &DnsFlags {
        &self.state.flags.dns
    }

    pub(super) fn udp_transport(&self, client: IpAddr) -> Transport {
        if client.is_loopback() || self.state.flags.ip.contains(&client) {
            Transport::LocalUdp
        } else {
            Transport::Udp
        }
    }

    pub(super) fn handle(
        &self,
        packet: &[u8],
        transport: Transport,
        buffer: &mut Vec<u8>,
    ) -> TransportAction {
        let Some(request) = Request::parse(packet, transport) else {
            self.counters.malformed.increment(1);
            return TransportAction::Ignore;
        };
        let question = match request.validate() {
            Ok(question) => question,
            Err(code) => return self.reject(&request, code, buffer),
        };
        let name = normalized_name(&question.name);
        let Some(apex) = zone::apex(&name) else {
            return self.handle_foreign(request, packet, buffer);
        };
        let Some(table) = self.state.table() else {
            return self.reject(&request, ResponseCode::ServFail, buffer);
        };
        let question = Question {
            name: &name,
            apex,
            record_type: question.query_type,
        };
        self.respond(&request, buffer, |response| {
            self.state.with_zone(&table, |zone| {
                question.answer(zone, &mut rand::rng(), response)
            })
        })
    }

    fn handle_foreign(
        &self,
        request: Request,
        packet: &[u8],
        buffer: &mut Vec<u8>,
    ) -> TransportAction {
        if self.flags().resolvers.is_empty() {
            return self.reject(&request, ResponseCode::Refused, buffer);
        }
        let Some(exchange) = self.exchanges.join(request.transport, packet) else {
            over_limit_counter("forwards").increment(1);
            return self.reject(&request, ResponseCode::ServFail, buffer);
        };
        TransportAction::Forward(Box::new(ForwardedQuery {
            request,
            packet: packet.to_vec(),
            exchange,
        }))
    }

    /// The response of a resolver, or else SERVFAIL.
    pub(super) async fn forward(&self, query: &ForwardedQuery) -> Vec<u8> {
        let request = &query.request;
        let bytes_max = request.response_bytes_max(self.flags().dns_udp_bytes_max);
        let mut buffer = Vec::new();
        let resolve = || self.resolvers.resolve(request, &query.packet);
        match query.exchange.response.get_or_init(resolve).await {
            Some(response) if response.len() <= bytes_max.into() => {
                self.counters.forwarded.increment(1);
                return with_id(response, request.metadata.id);
            }
            // The resolver's response is too large for the client, which gets an empty one marked as truncated.
            Some(_) => self.respond(request, &mut buffer, |response| {
                response.header.metadata.truncation = true;
                Ok(ResponseCode::NoError)
            }),
            None => self.reject(request, ResponseCode::ServFail, &mut buffer),
        };
        buffer
    }

    fn reject(
        &self,
        request: &Request,
        code: ResponseCode,
        buffer: &mut Vec<u8>,
    ) -> TransportAction {
        self.respond(request, buffer, |_| Ok(code))
    }

    /// Encodes a response into `buffer`. `fill` adds the records and returns the code; if it fails, the code is
    /// SERVFAIL.
    fn respond(
        &self,
        request: &Request,
        buffer: &mut Vec<u8>,
        fill: impl FnOnce(&mut Response<'_>) -> Result<ResponseCode, ProtoError>,
    ) -> TransportAction {
        let encoded = Response::encode(request, self.flags(), buffer, fill).or_else(|error| {
            tracing::debug!(question = ?request.question, %error, "cannot encode DNS response");
            Response::encode(request, self.flags(), buffer, |_| {
                Ok(ResponseCode::ServFail)
            })
        });
        let Ok(header) = encoded else {
            self.counters.failed.increment(1);
            return TransportAction::Ignore;
        };
        self.counters.count(&header);
        TransportAction::SendBuffer
    }
}
