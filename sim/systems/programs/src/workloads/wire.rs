//! Minimal clients for third-party services that use the Redis, memcached or HTTP protocol.
//! The codecs do no I/O. They encode a request as bytes, and decode a response once enough bytes
//! have arrived.
//!
//! A connection is a byte stream with one request in flight at a time.

mod http;

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use host::tcp::TcpSocket;
use host::{Addr, DeliveryMode, Host, IoClass, Receiver, Sender};
use http::{HttpReader, HttpResponse};
use programs::{ReplyMonitor, ServerProblem};
use redis_protocol::resp2::decode::decode;
use redis_protocol::resp2::types::{OwnedFrame, Resp2Frame};
use util::{Invalid, invalid};

/// The timeout of one connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A service's decoded response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ServiceResponse {
    /// The request succeeded.
    Done,
    /// Neither an error nor the protocol's word that the write has taken effect: 202, 404 or the value
    /// for a delete, or `+OK` for an append or an increment. A server that lacks the command may reply so too.
    Vague,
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
    /// A command that only Redis has, and that responds like a put.
    RedisWrite(&'a [&'a str]),
}

host::settings! {
    /// The wire protocol of a service.
    pub enum WireProtocol { Redis = "redis", Memcached = "memcached", Http = "http" }
}

/// The result of decoding: a response and its length in bytes, or `None` if more bytes are needed.
type DecodeResult = Result<Option<(ServiceResponse, usize)>, String>;

impl WireProtocol {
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
                ServiceRequest::RedisWrite(_) => unreachable!("the settings have been validated"),
            },
        }
    }
}

fn encode_redis(request: ServiceRequest<'_>) -> Vec<u8> {
    let words = match request {
        ServiceRequest::Put { key, value } => vec!["SET", key, value],
        ServiceRequest::Get { key } => vec!["GET", key],
        ServiceRequest::Delete { key } => vec!["DEL", key],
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

fn decode_redis(bytes: &[u8], request: ServiceRequest<'_>) -> DecodeResult {
    let decoded = decode(bytes)
        .map_err(|error| format!("the reply is not in the redis protocol: {error}"))?;
    Ok(decoded.map(|(frame, len)| {
        let response = match (frame, request) {
            (OwnedFrame::BulkString(value), _) => ServiceResponse::Value(Some(utf8_lossy(value))),
            (OwnedFrame::Null, ServiceRequest::Get { .. }) => ServiceResponse::Value(None),
            (OwnedFrame::Error(why), _) => ServiceResponse::Rejected(why),
            (OwnedFrame::Integer(_), _) => ServiceResponse::Done,
            (_, ServiceRequest::RedisWrite(_)) => ServiceResponse::Vague,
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

/// Whether `text` starts as the values of the built-in clients do, such as `op7-c1`.
fn is_written_value(text: &str) -> bool {
    text.strip_prefix("op").is_some_and(|it| it.starts_with(|first: char| first.is_ascii_digit()))
}

fn interpret_http(response: HttpResponse, request: ServiceRequest<'_>) -> ServiceResponse {
    let body = utf8_lossy(response.body);
    match (response.status, request) {
        (200..=299, ServiceRequest::Get { .. }) => ServiceResponse::Value(Some(body)),
        (404 | 410, ServiceRequest::Get { .. }) => ServiceResponse::Value(None),
        (202 | 404 | 410, ServiceRequest::Delete { .. }) => ServiceResponse::Vague,
        // A server with deletes may return the old value, and so does one that takes them for reads.
        (200, ServiceRequest::Delete { .. }) if is_written_value(&body) => ServiceResponse::Vague,
        (200..=299, _) => ServiceResponse::Done,
        (500.., _) => ServiceResponse::Indeterminate(body),
        (status, _) => ServiceResponse::Rejected(format!("{status} {body}")),
    }
}

/// A connection to a service.
pub(crate) struct ServiceConnection {
    socket: TcpSocket,
    sender: Sender,
    receiver: Receiver,
    protocol: WireProtocol,
    read_buffer: BytesMut,
    http: HttpReader,
    host: Host,
    monitor: ReplyMonitor,
    /// How the server did not serve the last request, if the connection shows that.
    problem: Option<ServerProblem>,
    /// Whether the service accepts no more requests on this connection.
    pub(crate) is_closed: bool,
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
            http: HttpReader::default(),
            host: host.clone(),
            monitor: ReplyMonitor::default(),
            problem: None,
            is_closed: false,
        })
    }

    /// Sends a request and waits for its response. After an error the connection is unusable. The
    /// error text is empty if the connection merely broke.
    pub(crate) async fn call(
        &mut self,
        request: ServiceRequest<'_>,
    ) -> Result<ServiceResponse, Invalid> {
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

    /// Decodes the response to `request`, if it has arrived. `closed` says that no more will.
    fn take_response(
        &mut self,
        request: ServiceRequest<'_>,
        closed: bool,
    ) -> Result<Option<ServiceResponse>, Invalid> {
        let decoded = match self.protocol {
            WireProtocol::Redis => decode_redis(&self.read_buffer, request)?,
            WireProtocol::Memcached => decode_memcached(&self.read_buffer)?,
            WireProtocol::Http => {
                let response = self.http.read(&mut self.read_buffer, closed);
                let response =
                    response.map_err(|error| invalid!("the reply is not HTTP: {error}"))?;
                self.is_closed = response.as_ref().is_some_and(|it| it.closes);
                return Ok(response.map(|it| interpret_http(it, request)));
            }
        };
        Ok(decoded.map(|(response, len)| {
            self.read_buffer.advance(len);
            response
        }))
    }

    async fn exchange(&mut self, request: ServiceRequest<'_>) -> Result<ServiceResponse, Invalid> {
        let disconnected = |_| String::new();
        let mut bytes = Bytes::from(self.protocol.encode(request));
        self.monitor.on_request(self.now_ns(), &bytes);
        while !bytes.is_empty() {
            let burst = bytes.split_to(self.socket.next_burst_len(bytes.len()));
            self.sender.send(IoClass("client"), burst.into()).await.map_err(disconnected)?;
        }
        let mut closed = false;
        loop {
            if let Some(response) = self.take_response(request, closed)? {
                self.is_closed |= closed;
                return Ok(response);
            }
            if closed {
                return Err(String::new().into());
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
    use proptest::prelude::*;

    use super::*;

    const GET: ServiceRequest<'_> = ServiceRequest::Get { key: "k" };
    const DECODERS: [fn(&[u8]) -> DecodeResult; 2] = [|it| decode_redis(it, GET), decode_memcached];

    proptest! {
        #[test]
        fn response_is_decoded_only_when_complete(value in "[ -~]{0,40}", cut in 0usize..200) {
            let len = value.len();
            let replies = [format!("${len}\r\n{value}\r\n"), format!("VALUE k 0 {len}\r\n{value}\r\nEND\r\n")];
            for (decode, bytes) in DECODERS.into_iter().zip(replies.map(String::into_bytes)) {
                let whole = (ServiceResponse::Value(Some(value.clone())), bytes.len());
                prop_assert_eq!(decode(&bytes), Ok(Some(whole.clone())));
                prop_assert_eq!(decode(&bytes[..cut % bytes.len()]), Ok(None));
                prop_assert_eq!(decode(&[&bytes[..], b"more"].concat()), Ok(Some(whole)));
            }
        }

        #[test]
        fn arbitrary_bytes_are_decoded_or_rejected(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            for decode in DECODERS {
                if let Ok(Some((_, len))) = decode(&bytes) {
                    prop_assert!(len <= bytes.len());
                }
            }
        }
    }

    #[test]
    fn missing_key_differs_from_rejection() {
        let none = Ok(Some((ServiceResponse::Value(None), 5)));
        assert_eq!(decode_redis(b"$-1\r\n", GET), none);
        assert_eq!(decode_memcached(b"END\r\n"), none);
        let refused = decode_redis(b"-READONLY no\r\n", GET).unwrap().unwrap().0;
        assert_eq!(refused, ServiceResponse::Rejected("READONLY no".into()));
        assert_eq!(decode_memcached(b"STORED\r\n"), Ok(Some((ServiceResponse::Done, 8))));
    }

    #[test]
    fn key_that_is_gone_is_missing() {
        let gone = HttpResponse { status: 410, ..HttpResponse::default() };
        assert_eq!(interpret_http(gone, GET), ServiceResponse::Value(None));
    }

    #[test]
    fn only_a_number_confirms_an_increment() {
        let response = |reply| decode_redis(reply, ServiceRequest::RedisWrite(&["INCR", "k"]));
        assert_eq!(response(b":1\r\n"), Ok(Some((ServiceResponse::Done, 4))));
        assert_eq!(response(b"+OK\r\n"), Ok(Some((ServiceResponse::Vague, 5))));
    }
}
