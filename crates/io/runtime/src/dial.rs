//! Connections to a host with several addresses, by staggered attempts (Happy Eyeballs, RFC 8305).
//!
//! hyper's connector tries the addresses of one family in turn, and divides its timeout among them
//! (`ConnectingTcpRemote` in hyper-util's `src/client/legacy/connect/http.rs`). It cannot reach a distant host with many.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::names;

/// The head start of each attempt before the next one, as RFC 8305 recommends in section 5.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to "host:port" as [`connect_staggered`] does, without a lookup if the name is [kept](crate::names).
///
/// # Errors
/// That of the lookup, or of the attempt that failed last.
pub async fn connect(address: &str, attempt_timeout: Duration) -> io::Result<TcpStream> {
    let stream = connect_staggered(names::resolve(address).await?, attempt_timeout).await?;
    names::note_connected(address, stream.peer_addr()?);
    Ok(stream)
}

/// Connects to the first of `addresses` that accepts, over the machine's network, and sets `TCP_NODELAY`.
///
/// Each address gets the whole `attempt_timeout`. The next attempt begins when one fails, or after 250 ms.
///
/// # Errors
/// That of the attempt that failed last, or `InvalidInput` without any address.
pub async fn connect_staggered(
    addresses: impl IntoIterator<Item = SocketAddr>,
    attempt_timeout: Duration,
) -> io::Result<TcpStream> {
    let addresses = alternate_families(addresses);
    let stream = first_success(addresses, attempt_timeout, TcpStream::connect).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Alternates between IPv6 and IPv4, so that a family without a route costs only one delay.
fn alternate_families(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut n_by_family = [0, 0];
    let mut ranked: Vec<(usize, SocketAddr)> = Vec::new();
    for address in addresses {
        let rank = &mut n_by_family[usize::from(address.is_ipv6())];
        ranked.push((*rank, address));
        *rank += 1;
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, address)| address).collect()
}

async fn first_success<T: Send + 'static, F>(
    addresses: Vec<SocketAddr>,
    attempt_timeout: Duration,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T>
where
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut untried = addresses.into_iter();
    // Dropping the set ends the attempts that lost.
    let mut attempts = JoinSet::new();
    let mut last_error = io::Error::new(io::ErrorKind::InvalidInput, "the host has no address");
    loop {
        if let Some(address) = untried.next() {
            attempts.spawn(timeout(attempt_timeout, connect(address)));
        }
        tokio::select! {
            biased;
            ended = attempts.join_next() => match ended.transpose()? {
                Some(Ok(Ok(connection))) => return Ok(connection),
                Some(Ok(Err(error))) => last_error = error,
                Some(Err(_elapsed)) => last_error = io::ErrorKind::TimedOut.into(),
                None => return Err(last_error),
            },
            () = sleep(ATTEMPT_DELAY), if untried.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const REFUSED: u16 = 0;
    const SILENT: u16 = u16::MAX;

    /// Each address accepts after as many milliseconds as its port says. Returns the winner's port, and the time.
    async fn race(ports: &[u16]) -> (Result<u16, io::ErrorKind>, u128) {
        let connect = |address: SocketAddr| async move {
            sleep(Duration::from_millis(address.port().into())).await;
            match address.port() {
                REFUSED => Err(io::ErrorKind::ConnectionRefused.into()),
                port => Ok(port),
            }
        };
        let addresses = ports.iter().map(|port| ([127, 0, 0, 1], *port).into());
        let started_at = Instant::now();
        let result = first_success(addresses.collect(), Duration::from_secs(1), connect).await;
        let result = result.map_err(|error| error.kind());
        (result, started_at.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn each_address_gets_the_whole_timeout_and_none_holds_up_the_next() {
        assert_eq!(race(&[900; 5]).await, (Ok(900), 900));
        assert_eq!(race(&[SILENT, SILENT, 900]).await, (Ok(900), 1400));
        assert_eq!(race(&[REFUSED, REFUSED, 10]).await, (Ok(10), 10));
        assert_eq!(race(&[400, 10]).await, (Ok(10), 260));
        assert_eq!(
            race(&[SILENT, SILENT]).await,
            (Err(io::ErrorKind::TimedOut), 1250)
        );
        assert_eq!(race(&[]).await, (Err(io::ErrorKind::InvalidInput), 0));
    }

    #[test]
    fn the_families_take_turns_in_the_order_of_the_resolver() {
        let parse = |list: [&str; 4]| list.map(|it| it.parse::<SocketAddr>().expect("an address"));
        assert_eq!(
            alternate_families(parse(["[::1]:1", "[::1]:2", "[::1]:3", "127.0.0.1:4"])),
            parse(["[::1]:1", "127.0.0.1:4", "[::1]:2", "[::1]:3"])
        );
    }
}
