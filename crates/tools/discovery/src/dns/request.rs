//! The parsing and validation of a DNS query.

use hickory_proto::op::{
    Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode,
};
use hickory_proto::rr::{DNSClass, Name, RecordType};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};

use crate::labels::normalize;

/// Every client accepts a UDP response of this size.
const UDP_BYTES_MIN: u16 = 512;
/// The most that a datagram over IPv4 holds.
const DATAGRAM_BYTES_MAX: u16 = 65_507;
/// A query has at most the SOA of a zone transfer, EDNS and a signature. More is not worth parsing.
const RECORDS_MAX: u32 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Transport {
    Udp,
    /// From a client on this machine, so that no large response can lose a fragment or flood a stranger.
    LocalUdp,
    Tcp,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) transport: Transport,
    pub(super) metadata: Metadata,
    /// `None` if the message is malformed after its header.
    pub(super) question: Option<Query>,
    pub(super) edns: Option<Edns>,
}

impl Request {
    /// Returns `None` for a message without a header, and for a response. These get no answer, or two servers could
    /// answer each other's responses for ever.
    pub(super) fn parse(packet: &[u8], transport: Transport) -> Option<Self> {
        let Header { metadata, counts } = Header::from_bytes(packet).ok()?;
        if metadata.message_type != MessageType::Query {
            return None;
        }
        let mut request = Self {
            transport,
            metadata,
            question: None,
            edns: None,
        };
        let n_records: u32 = [counts.answers, counts.authorities, counts.additionals]
            .into_iter()
            .map(u32::from)
            .sum();
        if counts.queries == 1 && n_records <= RECORDS_MAX {
            match Message::from_vec(packet) {
                Ok(mut message) => {
                    request.question = message.queries.pop();
                    request.edns = message.edns;
                }
                // FORMERR without EDNS would say that the server lacks it (RFC 6891, 7).
                Err(_) => request.edns = has_edns_after_question(packet).then(Edns::new),
            }
        }
        Some(request)
    }

    /// The question, or the code with which the request is rejected.
    pub(super) fn validate(&self) -> Result<&Query, ResponseCode> {
        if self.metadata.op_code != OpCode::Query {
            return Err(ResponseCode::NotImp);
        }
        let question = self.question.as_ref().ok_or(ResponseCode::FormErr)?;
        if self.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
            return Err(ResponseCode::BADVERS);
        }
        let is_transfer = matches!(question.query_type, RecordType::AXFR | RecordType::IXFR);
        if is_transfer || !matches!(question.query_class, DNSClass::IN | DNSClass::ANY) {
            return Err(ResponseCode::Refused);
        }
        Ok(question)
    }

    /// The size of the largest response (RFC 1035, 4.2; RFC 6891, 6.2.3).
    pub(super) fn response_bytes_max(&self, udp_bytes_max: u16) -> u16 {
        let requested = self.edns.as_ref().map_or(0, Edns::max_payload);
        match self.transport {
            Transport::Udp => requested.clamp(UDP_BYTES_MIN, udp_bytes_max),
            Transport::LocalUdp => requested.clamp(UDP_BYTES_MIN, DATAGRAM_BYTES_MAX),
            Transport::Tcp => u16::MAX,
        }
    }
}

fn has_edns_after_question(packet: &[u8]) -> bool {
    let decoder = &mut BinDecoder::new(packet);
    Header::read(decoder).is_ok()
        && Query::read(decoder).is_ok()
        && Name::read(decoder).is_ok_and(|name| name.is_root())
        && RecordType::read(decoder).is_ok_and(|it| it == RecordType::OPT)
}

/// A queried name in the form in which the zone stores names. A byte that none of its labels can have, such as a dot
/// within a label, becomes `?`.
pub(super) fn normalized_name(name: &Name) -> String {
    let mut text = String::with_capacity(name.len());
    for label in name {
        let is_wildcard = label == b"*";
        text.extend(label.iter().map(|byte| {
            let is_plain = byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
            if is_plain || is_wildcard {
                char::from(*byte)
            } else {
                '?'
            }
        }));
        text.push('.');
    }
    normalize(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_udp_responses_holds_for_all_but_local_clients() {
        let mut message = Message::query();
        message.add_query(Query::query(Name::root(), RecordType::A));
        message.edns.insert(Edns::new()).set_max_payload(8192);
        let packet = message.to_vec().unwrap();
        let bytes_max = |transport| {
            let request = Request::parse(&packet, transport).unwrap();
            request.response_bytes_max(1232)
        };
        assert_eq!(bytes_max(Transport::Udp), 1232);
        assert_eq!(bytes_max(Transport::LocalUdp), 8192);
    }
}
