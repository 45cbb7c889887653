//! The encoding of a DNS response, record by record until it is full.
//!
//! Hickory's `Message` needs all records beforehand, and marks a response as truncated if only additional records are
//! missing, which RFC 2181, 9 advises against. Its search for names to compress is slow, and in an SRV
//! response the place of each repeated name is known.
//!
//! DNS *compresses* a repeated name by writing a *pointer*: the offset of its earlier occurrence in the message.

use hickory_proto::ProtoError;
use hickory_proto::op::{Edns, Header, HeaderCounts, Metadata, ResponseCode};
use hickory_proto::rr::{DNSClass, RData, RecordType};
use hickory_proto::serialize::binary::{BinEncodable as _, BinEncoder};

use super::request::Request;
use crate::flags::DnsFlags;
use crate::labels::LABEL_BYTES_MAX;
use crate::zone::NAME_BYTES_MAX;

/// The name of the question follows the header.
const QUESTION_NAME: WireName<'_> = WireName::Pointer(12);
/// The bits that mark a pointer, and the largest offset that the others hold (RFC 1035, 4.1.4).
const POINTER_BITS: u16 = 0xC000;
const OFFSET_MAX: usize = 0x3FFF;
/// The defaults of Mesos-DNS.
const SRV_PRIORITY: u16 = 0;
const SRV_WEIGHT: u16 = 1;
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
        // The EDNS record comes last, and its room is reserved until then.
        let reserved_bytes = if request.edns.is_some() {
            EDNS_BYTES
        } else {
            0
        };
        encoder.set_max_size(bytes_max - reserved_bytes);
        // The header is written at the end, when the counts are known.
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

    /// Returns whether the record fits; otherwise the response is marked as truncated.
    pub(super) fn add_answer(&mut self, data: RData) -> Result<bool, ProtoError> {
        let fits = self.add_records_if_they_fit(QUESTION_NAME, &[data])?;
        self.count_answer(fits);
        Ok(fits)
    }

    /// Adds an SRV record as an answer. If it fits, returns the offset of its target.
    pub(super) fn add_srv_answer(
        &mut self,
        port: u16,
        target: &str,
    ) -> Result<Option<usize>, ProtoError> {
        let mut offset = 0;
        let fits = self.emit_if_it_fits(|response| {
            response.emit_record(QUESTION_NAME, RecordType::SRV, |encoder| {
                encoder.emit_u16(SRV_PRIORITY)?;
                encoder.emit_u16(SRV_WEIGHT)?;
                encoder.emit_u16(port)?;
                offset = encoder.offset();
                // The target must not be compressed (RFC 2782).
                WireName::Labels(target).emit(encoder)
            })
        })?;
        self.count_answer(fits);
        Ok(fits.then_some(offset))
    }

    fn count_answer(&mut self, fits: bool) {
        if fits {
            self.header.counts.answers += 1;
        } else {
            self.header.metadata.truncation = true;
        }
    }

    pub(super) fn add_authority(&mut self, name: &str, data: RData) -> Result<(), ProtoError> {
        let fits = self.add_records_if_they_fit(WireName::Labels(name), &[data])?;
        if fits {
            self.header.counts.authorities += 1;
        } else {
            self.header.metadata.truncation = true;
        }
        Ok(())
    }

    /// Adds the records of the target at `offset`: all or none, since a client would take a part for the whole. Returns
    /// whether they fit.
    pub(super) fn add_additionals(
        &mut self,
        target: &str,
        offset: usize,
        records: &[RData],
    ) -> Result<bool, ProtoError> {
        let name = match offset {
            ..=OFFSET_MAX => WireName::Pointer(offset as u16),
            _ => WireName::Labels(target),
        };
        let fits = self.add_records_if_they_fit(name, records)?;
        if fits {
            self.header.counts.additionals += records.len() as u16;
        }
        Ok(fits)
    }

    fn add_records_if_they_fit(
        &mut self,
        name: WireName<'_>,
        records: &[RData],
    ) -> Result<bool, ProtoError> {
        self.emit_if_it_fits(|response| {
            let mut records = records.iter();
            records.try_for_each(|data| {
                response.emit_record(name, data.record_type(), |encoder| data.emit(encoder))
            })
        })
    }

    /// Calls `emit`, and takes its bytes back if they exceed the size limit. Returns whether they fit.
    fn emit_if_it_fits(
        &mut self,
        emit: impl FnOnce(&mut Self) -> Result<(), ProtoError>,
    ) -> Result<bool, ProtoError> {
        let start = self.encoder.offset();
        match emit(self) {
            Err(ProtoError::MaxBufferSizeExceeded(_)) => {
                self.encoder.set_offset(start);
                self.encoder.trim();
                Ok(false)
            }
            result => result.map(|()| true),
        }
    }

    /// Writes one record: name, type, class, TTL, length of the data, and the data.
    fn emit_record(
        &mut self,
        name: WireName<'_>,
        record_type: RecordType,
        emit_data: impl FnOnce(&mut BinEncoder<'_>) -> Result<(), ProtoError>,
    ) -> Result<(), ProtoError> {
        let encoder = &mut self.encoder;
        name.emit(encoder)?;
        record_type.emit(encoder)?;
        DNSClass::IN.emit(encoder)?;
        encoder.emit_u32(self.ttl)?;
        let length_place = encoder.place::<u16>()?;
        emit_data(encoder)?;
        let length = encoder.len_since_place(&length_place);
        length_place.replace(encoder, length as u16)
    }
}

/// A name in a response.
#[derive(Clone, Copy)]
enum WireName<'a> {
    /// The offset of its first occurrence.
    Pointer(u16),
    /// Its text, without the last dot.
    Labels(&'a str),
}

impl WireName<'_> {
    fn emit(self, encoder: &mut BinEncoder<'_>) -> Result<(), ProtoError> {
        let name = match self {
            Self::Pointer(offset) => return encoder.emit_u16(POINTER_BITS | offset),
            Self::Labels(name) => name,
        };
        for label in name.split('.') {
            if name.len() > NAME_BYTES_MAX || !(1..=LABEL_BYTES_MAX).contains(&label.len()) {
                return Err(format!("invalid name {name}").into());
            }
            encoder.emit_character_data(label)?;
        }
        encoder.emit(0)
    }
}
