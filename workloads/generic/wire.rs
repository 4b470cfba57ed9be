//! Minimal clients for third-party services that use the Redis, memcached or HTTP protocol.
//! The codecs do no I/O. They encode a request as bytes, and decode a response once enough bytes
//! have arrived.
//!
//! A connection is a byte stream with one request in flight at a time.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use host::tcp::TcpSocket;
use host::{Addr, DeliveryMode, Host, IoClass, Receiver, Sender};
use programs::internal::{ReplyMonitor, ServerProblem};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::{OwnedFrame, Resp2Frame};

/// The timeout of one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A service's decoded response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ServiceResponse {
    /// The request succeeded.
    Done,
    /// The key's value, or `None` if the key does not exist.
    Value(Option<String>),
    /// The service rejected the request with this message.
    Rejected(String),
    /// The service reported an error, and the request may or may not have taken effect.
    Indeterminate(String),
}

/// A request to a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServiceRequest<'a> {
    Put {
        key: &'a str,
        value: &'a str,
    },
    Get {
        key: &'a str,
    },
    Delete {
        key: &'a str,
    },
    /// Looks like a delete, but has one of the protocol's `unknown_commands`.
    Unknown {
        command: &'a str,
        key: &'a str,
    },
    /// A command that only Redis has, and that responds like a put.
    RedisWrite(&'a [&'a str]),
}

host::settings! {
    /// The wire protocol of a service.
    pub enum WireProtocol { Redis = "redis", Memcached = "memcached", Http = "http" }
}

/// Whether `reply` is an HTTP response with one of these status codes.
pub(crate) fn has_http_status(reply: &[u8], codes: &[&[u8; 3]]) -> bool {
    reply.starts_with(b"HTTP/1.") && codes.iter().any(|code| reply.get(9..12) == Some(&code[..]))
}

/// The result of decoding: a response and its length in bytes, or `None` if more bytes are needed.
type DecodeResult = Result<Option<(ServiceResponse, usize)>, String>;

impl WireProtocol {
    /// Commands that the built-in clients do not need. An HTTP library may refuse `PURGE` before the
    /// handler sees it, as libevent does, but all pass `POST` on.
    pub(crate) fn unknown_commands(self) -> &'static [&'static str] {
        match self {
            WireProtocol::Redis => &["PURGE"],
            WireProtocol::Memcached => &["purge"],
            WireProtocol::Http => &["PURGE", "POST"],
        }
    }

    /// Encodes a request.
    pub(crate) fn encode(self, request: ServiceRequest<'_>) -> Vec<u8> {
        match self {
            WireProtocol::Redis => encode_redis(request),
            WireProtocol::Memcached => match request {
                ServiceRequest::Put { key, value } => {
                    format!("set {key} 0 0 {}\r\n{value}\r\n", value.len()).into()
                }
                ServiceRequest::Get { key } => format!("get {key}\r\n").into(),
                ServiceRequest::Delete { key } => format!("delete {key}\r\n").into(),
                ServiceRequest::Unknown { command, key } => format!("{command} {key}\r\n").into(),
                ServiceRequest::RedisWrite(_) => unreachable!("the settings have been validated"),
            },
            WireProtocol::Http => match request {
                ServiceRequest::Put { key, value } => {
                    let len = value.len();
                    let head =
                        format!("PUT /{key} HTTP/1.1\r\nHost: service\r\nContent-Length: {len}");
                    format!("{head}\r\n\r\n{value}").into()
                }
                ServiceRequest::Get { key } => {
                    format!("GET /{key} HTTP/1.1\r\nHost: service\r\n\r\n").into()
                }
                ServiceRequest::Delete { key } => {
                    format!("DELETE /{key} HTTP/1.1\r\nHost: service\r\n\r\n").into()
                }
                ServiceRequest::Unknown { command, key } => {
                    let head = format!("{command} /{key} HTTP/1.1\r\nHost: service");
                    format!("{head}\r\nContent-Length: 0\r\n\r\n").into()
                }
                ServiceRequest::RedisWrite(_) => unreachable!("the settings have been validated"),
            },
        }
    }

    /// Whether the service closes the connection after this response. Source: RFC 9112, 9.3.
    fn closes_after_response(self, bytes: &[u8]) -> bool {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut response = httparse::Response::new(&mut headers);
        if self != WireProtocol::Http || response.parse(bytes).is_err() {
            return false;
        }
        let connection =
            response.headers.iter().find(|h| h.name.eq_ignore_ascii_case("connection"));
        let has_token =
            |token: &[u8]| connection.is_some_and(|h| h.value.eq_ignore_ascii_case(token));
        has_token(b"close") || (response.version == Some(0) && !has_token(b"keep-alive"))
    }

    /// Decodes the response at the start of `bytes`. `is_get` is true if the request was a get, and
    /// `closed` if the peer has closed the connection.
    pub(crate) fn decode(self, bytes: &[u8], is_get: bool, closed: bool) -> DecodeResult {
        match self {
            WireProtocol::Redis => decode_redis(bytes, is_get),
            WireProtocol::Memcached => decode_memcached(bytes),
            WireProtocol::Http => decode_http(bytes, is_get, closed),
        }
    }
}

fn encode_redis(request: ServiceRequest<'_>) -> Vec<u8> {
    let words = match request {
        ServiceRequest::Put { key, value } => vec!["SET", key, value],
        ServiceRequest::Get { key } => vec!["GET", key],
        ServiceRequest::Delete { key } => vec!["DEL", key],
        ServiceRequest::Unknown { command, key } => vec![command, key],
        ServiceRequest::RedisWrite(words) => words.to_vec(),
    };
    let frame =
        OwnedFrame::Array(words.into_iter().map(|w| OwnedFrame::BulkString(w.into())).collect());
    let mut out = vec![0; frame.encode_len(false)];
    redis_protocol::resp2::encode::encode(&mut out, &frame, false)
        .expect("the buffer has the encoded length");
    out
}

fn utf8_lossy(bytes: Vec<u8>) -> String {
    String::from_utf8_lossy(&bytes).into_owned()
}

fn decode_redis(bytes: &[u8], is_get: bool) -> DecodeResult {
    let decoded = decode(bytes)
        .map_err(|error| format!("the reply is not in the redis protocol: {error}"))?;
    Ok(decoded.map(|(frame, len)| {
        let response = match frame {
            OwnedFrame::BulkString(value) => ServiceResponse::Value(Some(utf8_lossy(value))),
            OwnedFrame::Null if is_get => ServiceResponse::Value(None),
            OwnedFrame::Error(why) => ServiceResponse::Rejected(why),
            _ => ServiceResponse::Done,
        };
        (response, len)
    }))
}

fn decode_memcached(bytes: &[u8]) -> DecodeResult {
    let line = |from: usize| {
        let end = bytes[from..].windows(2).position(|two| two == b"\r\n")?;
        Some((utf8_lossy(bytes[from..from + end].to_vec()), from + end + 2))
    };
    let Some((first, next)) = line(0) else { return Ok(None) };
    let words: Vec<&str> = first.split(' ').collect();
    match words[..] {
        ["STORED" | "DELETED" | "NOT_FOUND"] => Ok(Some((ServiceResponse::Done, next))),
        ["END"] => Ok(Some((ServiceResponse::Value(None), next))),
        ["VALUE", _, _, len] => {
            let len: usize = len.parse().map_err(|_| format!("no length: `{first}`"))?;
            let whole = next + len + "\r\nEND\r\n".len();
            let value = bytes.get(next..next + len).filter(|_| bytes.len() >= whole);
            Ok(value.map(|value| (ServiceResponse::Value(Some(utf8_lossy(value.to_vec()))), whole)))
        }
        _ => Ok(Some((ServiceResponse::Rejected(first), next))),
    }
}

/// Decodes an HTTP response. Its body has a `Content-Length`, is chunked, or ends when the
/// connection closes. Source: RFC 9112, 6.3.
fn decode_http(bytes: &[u8], is_get: bool, closed: bool) -> DecodeResult {
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut response = httparse::Response::new(&mut headers);
    let parsed =
        response.parse(bytes).map_err(|error| format!("the reply is not HTTP: {error}"))?;
    let httparse::Status::Complete(head) = parsed else { return Ok(None) };
    let find = |name: &str| response.headers.iter().find(|h| h.name.eq_ignore_ascii_case(name));
    let (body, end) = match find("content-length") {
        _ if find("transfer-encoding").is_some() => match decode_chunked(&bytes[head..])? {
            Some((body, len)) => (body, head + len),
            None => return Ok(None),
        },
        Some(len) => {
            let len = utf8_lossy(len.value.to_vec()).trim().parse::<usize>();
            let len = len.map_err(|_| "`content-length` is no number".to_string())?;
            let end = head.checked_add(len).ok_or("`content-length` is too large")?;
            match bytes.get(head..end) {
                Some(body) => (body.to_vec(), end),
                None => return Ok(None),
            }
        }
        None if matches!(response.code, Some(204 | 304)) => (Vec::new(), head),
        None if closed => (bytes[head..].to_vec(), bytes.len()),
        None => return Ok(None),
    };
    let decoded = match response.code.unwrap_or_default() {
        200..=299 if is_get => ServiceResponse::Value(Some(utf8_lossy(body))),
        200..=299 => ServiceResponse::Done,
        404 if is_get => ServiceResponse::Value(None),
        500.. => ServiceResponse::Indeterminate(utf8_lossy(body)),
        code => ServiceResponse::Rejected(format!("{code} {}", utf8_lossy(body))),
    };
    Ok(Some((decoded, end)))
}

/// Decodes a chunked body. Returns the body and the number of bytes consumed, or `None` if it is
/// incomplete.
fn decode_chunked(bytes: &[u8]) -> Result<Option<(Vec<u8>, usize)>, String> {
    let mut body = Vec::new();
    let mut at = 0;
    loop {
        match httparse::parse_chunk_size(&bytes[at..]) {
            Ok(httparse::Status::Partial) => return Ok(None),
            Err(_) => return Err("a piece of the answer has no length".to_string()),
            Ok(httparse::Status::Complete((head, len))) => {
                let from = at + head;
                let end =
                    usize::try_from(len).ok().and_then(|len| from.checked_add(len)?.checked_add(2));
                let end = end.ok_or("a piece of the answer is too long")?;
                let Some(chunk) = bytes.get(from..end) else { return Ok(None) };
                if len == 0 {
                    return Ok(Some((body, end)));
                }
                body.extend_from_slice(&chunk[..chunk.len() - 2]);
                at = end;
            }
        }
    }
}

/// A connection to a service.
pub(crate) struct ServiceConnection {
    socket: TcpSocket,
    sender: Sender,
    receiver: Receiver,
    protocol: WireProtocol,
    read_buffer: BytesMut,
    host: Host,
    monitor: ReplyMonitor,
    /// How the server did not serve the last request, if the connection shows that.
    problem: Option<ServerProblem>,
    /// Whether the service accepts no more requests on this connection.
    pub(crate) is_closed: bool,
    /// The bytes of the last response, if it was to a delete or an unknown command.
    pub(crate) last_reply: Vec<u8>,
}

impl ServiceConnection {
    pub(crate) async fn connect(
        host: &Host,
        to: &Addr,
        protocol: WireProtocol,
        timeout: Duration,
    ) -> Option<ServiceConnection> {
        let conn =
            host.net().dial(to, timeout.min(CONNECT_TIMEOUT), DeliveryMode::Stream).await.ok()?;
        let socket = conn.tcp_socket();
        let (sender, receiver) = conn.split();
        Some(ServiceConnection {
            socket,
            sender,
            receiver,
            protocol,
            read_buffer: BytesMut::new(),
            host: host.clone(),
            monitor: ReplyMonitor::default(),
            problem: None,
            is_closed: false,
            last_reply: Vec::new(),
        })
    }

    /// Sends a request and waits for its response. After an error the connection is unusable. The
    /// error text is empty if the connection merely broke.
    pub(crate) async fn call(
        &mut self,
        request: ServiceRequest<'_>,
    ) -> Result<ServiceResponse, String> {
        self.problem = None;
        let result = self.exchange(request).await;
        match &result {
            Err(why) if why.is_empty() => {
                let now_ns = self.now_ns();
                self.problem = self.problem.take().or(self.monitor.on_close(now_ns));
            }
            Err(_) => self.problem = Some(ServerProblem::Error("sends a malformed reply".into())),
            Ok(_) => {}
        }
        result
    }

    /// How the server did not serve the last call, which has ended or has been given up.
    pub(crate) fn take_problem(&mut self) -> Option<ServerProblem> {
        self.problem.take().or_else(|| self.monitor.silence(self.now_ns()))
    }

    fn now_ns(&self) -> u64 {
        self.host.virtual_time_ns().unwrap_or_default()
    }

    async fn exchange(&mut self, request: ServiceRequest<'_>) -> Result<ServiceResponse, String> {
        let disconnected = |_| String::new();
        let mut bytes = Bytes::from(self.protocol.encode(request));
        self.monitor.on_request(self.now_ns(), &bytes);
        while !bytes.is_empty() {
            let burst = bytes.split_to(self.socket.next_burst_len(bytes.len()));
            self.sender.send(IoClass("client"), burst.into()).await.map_err(disconnected)?;
        }
        let is_get = matches!(request, ServiceRequest::Get { .. });
        let is_delete = matches!(request, ServiceRequest::Delete { .. });
        let mut closed = false;
        loop {
            if let Some((response, len)) =
                self.protocol.decode(&self.read_buffer, is_get, closed)?
            {
                if is_delete || matches!(request, ServiceRequest::Unknown { .. }) {
                    self.last_reply = self.read_buffer[..len].to_vec();
                }
                self.is_closed =
                    closed || self.protocol.closes_after_response(&self.read_buffer.split_to(len));
                return Ok(match response {
                    // HTTP's response to the delete of a missing key.
                    ServiceResponse::Rejected(why) if is_delete && why.starts_with("404 ") => {
                        ServiceResponse::Done
                    }
                    response => response,
                });
            }
            if closed {
                return Err(String::new());
            }
            match self.receiver.recv().await.map_err(disconnected)? {
                Some(more) => {
                    more.parts().for_each(|part| self.read_buffer.extend_from_slice(part));
                    let problem = self.monitor.on_reply(self.now_ns(), &self.read_buffer);
                    self.problem = self.problem.take().or(problem);
                }
                None => closed = true,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Returns the bytes of a response to a `get` that finds `value`.
    fn encode_get_response(protocol: WireProtocol, value: &str) -> Vec<u8> {
        let len = value.len();
        let text = match protocol {
            WireProtocol::Redis => format!("${len}\r\n{value}\r\n"),
            WireProtocol::Memcached => format!("VALUE k 0 {len}\r\n{value}\r\nEND\r\n"),
            WireProtocol::Http => {
                format!("HTTP/1.1 200 OK\r\nContent-Length: {len}\r\n\r\n{value}")
            }
        };
        text.into()
    }

    proptest! {
        #[test]
        fn response_is_decoded_only_when_complete(value in "[ -~]{0,40}", cut in 0usize..200) {
            for protocol in WireProtocol::ALL.iter().copied() {
                let bytes = encode_get_response(protocol, &value);
                let whole = (ServiceResponse::Value(Some(value.clone())), bytes.len());
                prop_assert_eq!(protocol.decode(&bytes, true, false), Ok(Some(whole.clone())));
                prop_assert_eq!(protocol.decode(&bytes[..cut % bytes.len()], true, false), Ok(None));
                let followed = [&bytes[..], b"more"].concat();
                prop_assert_eq!(protocol.decode(&followed, true, false), Ok(Some(whole)));
            }
        }

        #[test]
        fn arbitrary_bytes_are_decoded_or_rejected(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            for protocol in WireProtocol::ALL.iter().copied() {
                if let Ok(Some((_, len))) = protocol.decode(&bytes, true, false) {
                    prop_assert!(len <= bytes.len());
                }
            }
        }
    }

    #[test]
    fn http_headers_determine_the_end_of_the_body() {
        let read = |text: &str, closed| WireProtocol::Http.decode(text.as_bytes(), true, closed);
        let found = |text: &str, len| Ok(Some((ServiceResponse::Value(Some(text.into())), len)));
        let chunked =
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n1\r\nd\r\n0\r\n\r\n";
        assert_eq!(read(chunked, false), found("abcd", chunked.len()));
        assert_eq!(read(&chunked[..chunked.len() - 3], false), Ok(None));
        let open = "HTTP/1.0 200 OK\r\n\r\nabc";
        assert_eq!((read(open, false), read(open, true)), (Ok(None), found("abc", open.len())));
        let ends = |text: &str| WireProtocol::Http.closes_after_response(text.as_bytes());
        assert!(ends(open) && ends("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"));
        assert!(!ends(chunked) && !ends("HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\n\r\n"));
        let failed = "HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n";
        assert_eq!(
            read(failed, false),
            Ok(Some((ServiceResponse::Indeterminate(String::new()), failed.len())))
        );
    }

    #[test]
    fn missing_key_differs_from_rejection() {
        let none = Ok(Some((ServiceResponse::Value(None), 5)));
        assert_eq!(WireProtocol::Redis.decode(b"$-1\r\n", true, false), none);
        assert_eq!(WireProtocol::Memcached.decode(b"END\r\n", true, false), none);
        let refused =
            WireProtocol::Redis.decode(b"-READONLY no\r\n", false, false).unwrap().unwrap().0;
        assert_eq!(refused, ServiceResponse::Rejected("READONLY no".into()));
        assert_eq!(
            WireProtocol::Memcached.decode(b"STORED\r\n", false, false),
            Ok(Some((ServiceResponse::Done, 8)))
        );
    }
}
