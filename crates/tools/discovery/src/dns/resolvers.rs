//! The client of `--resolvers`, for names outside the cluster. It caches nothing.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use hickory_proto::op::{Header, MessageType, Query, ResponseCode};
use hickory_proto::serialize::binary::{BinDecodable as _, BinDecoder};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::counters::count_io_failure;
use super::framing;
use super::request::{Request, Transport};
use crate::flags::DnsFlags;

pub(super) struct Resolvers {
    flags: DnsFlags,
    /// The position of the resolver that answered last, which is tried first.
    preferred: AtomicUsize,
}

impl Resolvers {
    pub(super) fn new(flags: DnsFlags) -> Self {
        Self {
            flags,
            preferred: AtomicUsize::new(0),
        }
    }

    /// Tries each resolver once, and returns the first usable response. A UDP response above the size limit is cut to
    /// one byte more than the limit.
    pub(super) async fn exchange(&self, request: &Request, packet: &[u8]) -> Option<Vec<u8>> {
        let resolvers = &self.flags.resolvers;
        let in_turn = resolvers
            .iter()
            .enumerate()
            .cycle()
            .skip(self.preferred.load(Relaxed));
        for (position, resolver) in in_turn.take(resolvers.len()) {
            let attempt = timeout(
                self.flags.dns_forward_timeout,
                self.query_resolver(*resolver, request, packet),
            );
            match attempt.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(response) => {
                    self.preferred.store(position, Relaxed);
                    return Some(with_id(&response, request.metadata.id));
                }
                Err(error) => count_io_failure("resolver", &error),
            }
        }
        None
    }

    /// Sends the query to one resolver. A new port and a random id protect against forged responses (RFC 5452, 9).
    async fn query_resolver(
        &self,
        resolver: SocketAddr,
        request: &Request,
        packet: &[u8],
    ) -> io::Result<Vec<u8>> {
        let id = rand::random();
        let packet = with_id(packet, id);
        let response = match request.transport {
            Transport::Udp => self.query_over_udp(resolver, &packet).await?,
            Transport::Tcp => {
                let mut stream = TcpStream::connect(resolver).await?;
                framing::write(&mut stream, &packet).await?;
                framing::read(&mut stream, u16::MAX).await?
            }
        };
        match code_if_response_matches(&response, id, request) {
            None => Err(io::Error::other("the response does not match the query")),
            Some(code @ (ResponseCode::ServFail | ResponseCode::Refused)) => {
                Err(io::Error::other(code.to_str()))
            }
            Some(_) => Ok(response),
        }
    }

    async fn query_over_udp(&self, resolver: SocketAddr, packet: &[u8]) -> io::Result<Vec<u8>> {
        let any: IpAddr = if resolver.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(resolver).await?;
        socket.send(packet).await?;
        // The extra byte lets the caller see that a response is over the limit.
        let mut response = vec![0; usize::from(self.flags.dns_udp_bytes_max) + 1];
        let length = socket.recv(&mut response).await?;
        response.truncate(length);
        Ok(response)
    }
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
fn with_id(message: &[u8], id: u16) -> Vec<u8> {
    [&id.to_be_bytes(), &message[size_of::<u16>()..]].concat()
}
