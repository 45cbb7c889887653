//! The authoritative answer to a question about the zone.
//!
//! The *zone* is the set of names that this server answers itself, and its *apex* is the name at its top, such as
//! `mesos`.

use std::collections::BTreeMap;

use hickory_proto::ProtoError;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::rdata::{NS, SOA};
use hickory_proto::rr::{Name, RData, RecordType};
use rand::Rng;
use rand::seq::SliceRandom as _;

use super::response::Response;
use crate::zone::{
    EXPIRE_SECONDS, MAILBOX, NAME_SERVER, REFRESH_SECONDS, RETRY_SECONDS, SrvRecord, Zone,
};

/// A question about a name at or below `apex`.
pub(super) struct Question<'a> {
    pub(super) name: &'a str,
    pub(super) apex: &'a str,
    pub(super) record_type: RecordType,
}

impl Question<'_> {
    /// Adds the requested records to the response, addresses and services in random order. Returns the response code.
    pub(super) fn answer(
        &self,
        zone: &Zone<'_>,
        rng: &mut impl Rng,
        response: &mut Response<'_>,
    ) -> Result<ResponseCode, ProtoError> {
        let mut records = zone.lookup(self.name);
        if records.is_unresolved() {
            // The name stands for a host whose own name could not be resolved, so its addresses are unknown.
            return Ok(ResponseCode::ServFail);
        }
        response.header.metadata.authoritative = true;
        if self.name == self.apex && self.requests_type(RecordType::SOA) {
            response.add_answer(soa(zone, response.ttl)?)?;
        }
        if self.name == self.apex && self.requests_type(RecordType::NS) {
            response.add_answer(RData::NS(NS(wire_name(NAME_SERVER)?)))?;
        }
        records.addresses.shuffle(rng);
        for address in records.addresses.into_iter().map(RData::from) {
            if !self.requests_type(address.record_type()) {
                continue;
            }
            let fits = response.add_answer(address)?;
            if !fits {
                break;
            }
        }
        if self.requests_type(RecordType::SRV) {
            records.srv_records.shuffle(rng);
            add_srv_answers(&records.srv_records, zone, response)?;
        }
        if response.header.counts.answers == 0 && !response.header.truncation {
            // The SOA record sets the time for which a client caches the absence of answers (RFC 2308, 3).
            response.add_authority(self.apex, soa(zone, response.ttl)?)?;
        }
        Ok(if records.exists {
            ResponseCode::NoError
        } else {
            ResponseCode::NXDomain
        })
    }

    fn requests_type(&self, record_type: RecordType) -> bool {
        self.record_type == record_type || self.record_type == RecordType::ANY
    }
}

/// Adds SRV records as answers. If all fit, adds the addresses of their target hosts as additional records.
fn add_srv_answers(
    services: &[SrvRecord<'_>],
    zone: &Zone<'_>,
    response: &mut Response<'_>,
) -> Result<(), ProtoError> {
    // The offset at which each target's name first occurs in the response, so that its addresses can point there.
    let mut targets = BTreeMap::new();
    for service in services {
        let target = service.target();
        let Some(offset) = response.add_srv_answer(service.port, &target)? else {
            return Ok(());
        };
        targets.entry(target).or_insert(offset);
    }
    for (target, offset) in &targets {
        let addresses = Vec::from_iter(zone.lookup(target).addresses.into_iter().map(RData::from));
        let fits = response.add_additionals(target, *offset, &addresses)?;
        if !fits {
            break;
        }
    }
    Ok(())
}

fn soa(zone: &Zone<'_>, ttl: u32) -> Result<RData, ProtoError> {
    let server = wire_name(NAME_SERVER)?;
    let mailbox = wire_name(MAILBOX)?;
    Ok(RData::SOA(SOA::new(
        server,
        mailbox,
        zone.serial(),
        REFRESH_SECONDS,
        RETRY_SECONDS,
        EXPIRE_SECONDS,
        ttl,
    )))
}

fn wire_name(name: &str) -> Result<Name, ProtoError> {
    let mut labels = name.split_terminator('.');
    labels.try_fold(Name::root(), |name, label| {
        name.append_label(label.as_bytes())
    })
}
