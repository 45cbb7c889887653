//! The client of `--resolvers`, for names outside the cluster. It caches nothing.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hickory_proto::op::{Header, MessageType, Query, ResponseCode};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::counters::count_io_failure;
use super::framing;
use super::request::{Request, Transport};
use crate::flags::DnsFlags;

/// For how long a silent resolver is asked last. Meanwhile the next one may deny names that only it knows.
const SILENCE_MEMORY: Duration = Duration::from_secs(5);

/// What is known of one resolver.
#[derive(Clone, Copy, Default)]
struct ResolverContact {
    last_response: Option<Instant>,
    /// When it last let a query time out without answering any other.
    last_silence: Option<Instant>,
}

impl ResolverContact {
    fn is_silent(self) -> bool {
        self.last_silence > self.last_response
            && self
                .last_silence
                .is_some_and(|it| it.elapsed() < SILENCE_MEMORY)
    }
}

pub(super) struct Resolvers {
    flags: DnsFlags,
    /// In the order of `--resolvers`.
    contacts: Mutex<Vec<ResolverContact>>,
}

impl Resolvers {
    pub(super) fn new(flags: DnsFlags) -> Self {
        Self {
            contacts: Mutex::new(vec![ResolverContact::default(); flags.resolvers.len()]),
            flags,
        }
    }

    /// Tries each resolver once, in the given order but silent ones last, and returns the first usable response. A UDP
    /// response above the size limit is cut to one byte more than the limit.
    pub(super) async fn resolve(&self, request: &Request, packet: &[u8]) -> Option<Vec<u8>> {
        let mut order = Vec::from_iter(self.contacts().iter().map(|it| it.is_silent()).zip(0..));
        order.sort_unstable();
        for (_, position) in order {
            let sent = Instant::now();
            let query = self.query_resolver(position, request, packet);
            match timeout(self.flags.dns_forward_timeout, query).await {
                Ok(Ok(response)) => return Some(response),
                Ok(Err(error)) => count_io_failure("resolver", &error),
                Err(elapsed) => {
                    count_io_failure("resolver", &elapsed.into());
                    let contact = &mut self.contacts()[position];
                    if contact.last_response < Some(sent) {
                        contact.last_silence = Some(Instant::now());
                    }
                }
            }
        }
        None
    }

    fn contacts(&self) -> MutexGuard<'_, Vec<ResolverContact>> {
        self.contacts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the query to one resolver. A new port and a random id protect against forged responses (RFC 5452, 9).
    async fn query_resolver(
        &self,
        position: usize,
        request: &Request,
        packet: &[u8],
    ) -> io::Result<Vec<u8>> {
        let resolver = self.flags.resolvers[position];
        let id = rand::random();
        let packet = with_id(packet, id);
        let response = match request.transport {
            Transport::Udp | Transport::LocalUdp => {
                let bytes_max = request.response_bytes_max(self.flags.dns_udp_bytes_max);
                query_over_udp(resolver, &packet, bytes_max).await?
            }
            Transport::Tcp => {
                let mut stream = TcpStream::connect(resolver).await?;
                framing::write(&mut stream, &packet).await?;
                framing::read(&mut stream, u16::MAX).await?
            }
        };
        self.contacts()[position].last_response = Some(Instant::now());
        match code_if_response_matches(&response, id, request) {
            None => Err(io::Error::other("the response does not match the query")),
            Some(code @ (ResponseCode::ServFail | ResponseCode::Refused)) => {
                Err(io::Error::other(code.to_str()))
            }
            Some(_) => Ok(response),
        }
    }
}

async fn query_over_udp(
    resolver: SocketAddr,
    packet: &[u8],
    bytes_max: u16,
) -> io::Result<Vec<u8>> {
    let any: IpAddr = if resolver.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(resolver).await?;
    socket.send(packet).await?;
    // The extra byte lets the caller see that a response is over the limit.
    let mut response = vec![0; usize::from(bytes_max) + 1];
    let length = socket.recv(&mut response).await?;
    response.truncate(length);
    Ok(response)
}

fn code_if_response_matches(response: &[u8], id: u16, request: &Request) -> Option<ResponseCode> {
    let mut decoder = BinDecoder::new(response);
    let header = Header::read(&mut decoder).ok()?;
    // A server without EDNS answers FORMERR, and need not repeat the question. The client must see that error to retry
    // without EDNS.
    let may_omit_question = header.response_code == ResponseCode::FormErr;
    let matches_question = may_omit_question || Query::read(&mut decoder).ok() == request.question;
    let is_response = header.id == id && header.message_type == MessageType::Response;
    (is_response && matches_question).then_some(header.response_code)
}

/// A copy of a message with another id in its first two bytes. The message must have a whole header.
pub(super) fn with_id(message: &[u8], id: u16) -> Vec<u8> {
    [&id.to_be_bytes(), &message[size_of::<u16>()..]].concat()
}
