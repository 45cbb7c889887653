//! The encoding of a DNS response, record by record until it is full.
//!
//! Hickory's `Message` needs all records beforehand, and marks a response as truncated if only additional records are
//! missing, which RFC 2181, 9 advises against.

use hickory_proto::ProtoError;
use hickory_proto::op::{Edns, Header, HeaderCounts, Metadata, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RData};
use hickory_proto::serialize::binary::{BinEncodable as _, BinEncoder};

use super::request::Request;
use crate::flags::DnsFlags;

/// A pointer to the name of the question, which follows the header (RFC 1035, 4.1.4).
const QUESTION_POINTER: u16 = 0xC00C;
/// The size of an EDNS record without options.
const EDNS_BYTES: u16 = 11;

/// A response in progress. Answers, authority and additional records must be added in this order.
pub(super) struct Response<'a> {
    pub(super) header: Header,
    pub(super) ttl: u32,
    encoder: BinEncoder<'a>,
}

impl Response<'_> {
    /// Replaces the content of `buffer` with the response that `fill` makes. Returns its header.
    pub(super) fn encode(
        request: &Request,
        flags: &DnsFlags,
        buffer: &mut Vec<u8>,
        fill: impl FnOnce(&mut Response<'_>) -> Result<ResponseCode, ProtoError>,
    ) -> Result<Header, ProtoError> {
        buffer.clear();
        let mut header = Header {
            metadata: Metadata::response_from_request(&request.metadata),
            counts: HeaderCounts::default(),
        };
        header.metadata.recursion_available = !flags.resolvers.is_empty();
        let bytes_max = request.response_bytes_max(flags.dns_udp_bytes_max);
        let mut encoder = BinEncoder::new(buffer);
        encoder.set_max_size(bytes_max - request.edns.as_ref().map_or(0, |_| EDNS_BYTES));
        let header_place = encoder.place::<Header>()?;
        if let Some(question) = &request.question {
            question.emit(&mut encoder)?;
            header.counts.queries = 1;
        }

        let mut response = Response {
            header,
            ttl: flags.dns_ttl,
            encoder,
        };
        let code = fill(&mut response)?;
        let Response {
            mut header,
            mut encoder,
            ..
        } = response;

        header.metadata.response_code = code;
        if let Some(requested) = &request.edns {
            encoder.set_max_size(bytes_max);
            Edns::new()
                .set_max_payload(flags.dns_query_bytes_max)
                .set_dnssec_ok(requested.flags().dnssec_ok)
                .set_rcode_high(code.high())
                .emit(&mut encoder)?;
            header.counts.additionals += 1;
        }
        header_place.replace(&mut encoder, header)?;
        Ok(header)
    }

    /// Returns whether it fits; otherwise the response is marked as truncated.
    pub(super) fn add_answer(&mut self, data: RData) -> Result<bool, ProtoError> {
        let fits = self.add(None, &[data])?;
        self.header.counts.answers += u16::from(fits);
        self.header.metadata.truncation |= !fits;
        Ok(fits)
    }

    pub(super) fn add_authority(&mut self, name: &Name, data: RData) -> Result<(), ProtoError> {
        let fits = self.add(Some(name), &[data])?;
        self.header.counts.authorities += u16::from(fits);
        self.header.metadata.truncation |= !fits;
        Ok(())
    }

    /// Adds all or none, since a client would take a part for the whole. Returns whether they fit.
    pub(super) fn add_additionals(
        &mut self,
        name: &Name,
        records: &[RData],
    ) -> Result<bool, ProtoError> {
        let fits = self.add(Some(name), records)?;
        if fits {
            self.header.counts.additionals += records.len() as u16;
        }
        Ok(fits)
    }

    fn add(&mut self, name: Option<&Name>, records: &[RData]) -> Result<bool, ProtoError> {
        let start = self.encoder.offset();
        match records.iter().try_for_each(|data| self.emit(name, data)) {
            Err(ProtoError::MaxBufferSizeExceeded(_)) => {
                self.encoder.set_offset(start);
                self.encoder.trim();
                Ok(false)
            }
            result => result.map(|()| true),
        }
    }

    /// Without a name, the record has that of the question.
    fn emit(&mut self, name: Option<&Name>, data: &RData) -> Result<(), ProtoError> {
        let encoder = &mut self.encoder;
        match name {
            Some(name) => name.emit(encoder)?,
            None => encoder.emit_u16(QUESTION_POINTER)?,
        }
        data.record_type().emit(encoder)?;
        DNSClass::IN.emit(encoder)?;
        encoder.emit_u32(self.ttl)?;
        let length_place = encoder.place::<u16>()?;
        data.emit(encoder)?;
        let length = encoder.len_since_place(&length_place);
        length_place.replace(encoder, length as u16)
    }
}
