//! One GET request of a check. It is written before anything is read, so a server may answer first, as `echo … | nc -l`
//! does. Mesos' curl accepts that, and hyper does not (`require_empty_read` in its `proto/h1/conn.rs`).

use std::io;

use httparse::{EMPTY_HEADER, ParserConfig, Response, Status};
use reqwest::Url;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

const HEAD_BYTES_MAX: usize = 400 << 10;
const HEADERS_MAX: usize = 1024;

/// The part of a response that a check reads.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ResponseHead {
    pub(super) status: u16,
    pub(super) location: Option<String>,
}

/// Requests `url` on a new connection. `host` is the value of the header `Host`. No certificate is verified.
pub(super) async fn get(stream: TcpStream, url: &Url, host: &str) -> anyhow::Result<ResponseHead> {
    // `Url` has percent-encoded all blanks and line breaks.
    let query = url.query().map(|it| format!("?{it}")).unwrap_or_default();
    let path = url.path();
    let request = format!(
        "GET {path}{query} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: regency\r\nAccept: */*\r\n\r\n"
    );
    match url.scheme() {
        "http" => exchange(stream, &request).await,
        "https" => {
            let name = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
            exchange(
                regency_tls::foreign::connect_unverified(name, stream).await?,
                &request,
            )
            .await
        }
        other => anyhow::bail!("a check cannot follow a redirection to '{other}'"),
    }
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
) -> anyhow::Result<ResponseHead> {
    // A server that has answered and closed its end refuses the request.
    let sent = async {
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await
    }
    .await;
    let mut received = Vec::new();
    loop {
        let read = stream.read_buf(&mut received).await;
        if !read.as_ref().is_ok_and(|n_bytes| *n_bytes > 0) {
            // As in curl, the end of the connection also ends the head.
            received.extend(b"\r\n\r\n");
            if let Ok(Some(head)) = take_head(&mut received) {
                return Ok(head);
            }
            sent.and(read)?;
            return Err(io::Error::other("connection closed without a response").into());
        }
        if let Some(head) = take_head(&mut received)? {
            return Ok(head);
        }
        anyhow::ensure!(
            received.len() <= HEAD_BYTES_MAX,
            "the head of the response has more than {HEAD_BYTES_MAX} bytes"
        );
    }
}

/// Parses the final response, once its head is complete. Interim responses are removed.
fn take_head(received: &mut Vec<u8>) -> Result<Option<ResponseHead>, httparse::Error> {
    loop {
        let mut headers = vec![EMPTY_HEADER; HEADERS_MAX];
        let mut response = Response::new(&mut headers);
        let parsed = ParserConfig::default()
            .allow_multiple_spaces_in_response_status_delimiters(true)
            .ignore_invalid_headers_in_responses(true)
            .parse_response(&mut response, received)?;
        let (Status::Complete(length), Some(status)) = (parsed, response.code) else {
            return Ok(None);
        };
        if !matches!(status, 100 | 102..200) {
            let mut headers = response.headers.iter();
            let location = headers.find(|it| it.name.eq_ignore_ascii_case("location"));
            let location = location.map(|it| String::from_utf8_lossy(it.value).into_owned());
            return Ok(Some(ResponseHead { status, location }));
        }
        received.drain(..length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_response_that_precedes_the_request_counts() {
        for (response, status) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", Some(200)),
            ("HTTP/1.0 503 Busy\n\n", Some(503)),
            ("HTTP/1.1 200 OK\n", Some(200)),
            ("HTTP/1.1 204 OK\nno header\n\n", Some(204)),
            (
                "HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 404 No\r\n\r\n",
                Some(404),
            ),
            ("HTTP/1.1 100 Continue\r\n\r\n", None),
            ("HTTP/1.1 20", None),
            ("SSH-2.0\r\n", None),
            ("", None),
        ] {
            let (client, mut server) = tokio::io::duplex(1024);
            server.write_all(response.as_bytes()).await.unwrap();
            drop(server);
            let head = exchange(client, "GET / HTTP/1.1\r\n\r\n").await;
            assert_eq!(head.ok().map(|it| it.status), status, "{response:?}");
        }
    }
}
