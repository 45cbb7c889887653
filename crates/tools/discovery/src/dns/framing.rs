//! DNS messages on a TCP connection, each after its length (RFC 1035, 4.2.2).

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Fails with [`io::ErrorKind::InvalidData`] if the message is too long.
pub(super) async fn read(stream: &mut TcpStream, bytes_max: u16) -> io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    if length > bytes_max {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut message = vec![0; length.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub(super) async fn write(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len())
        .map_err(io::Error::other)?
        .to_be_bytes();
    stream
        .write_all_buf(&mut bytes::Buf::chain(length.as_slice(), message))
        .await
}
