//! What a client's connection shows of why an operation did not succeed. A client reports only that it
//! did not, which could be a lost compare-and-set as well as a broken server.

use host::{DigestField, DigestInputBuffer};

/// A status is within this many bytes from the start of a reply.
const STATUS_BYTES_MAX: usize = 64;
/// A shorter wait may be for a message that gets no reply.
const SILENCE_NS_MIN: u64 = 100_000_000;
/// A close that comes sooner after a request was on its way before the request.
const ROUND_TRIP_NS_MIN: u64 = 20_000;
/// Two pauses that differ by less are the same to a server.
const JITTER_NS: u64 = 100_000;
const CLOSES: &str = "closes the connection without a reply";
const HTTP_METHODS: [&[u8]; 6] =
    [b"GET /", b"PUT /", b"POST /", b"DELETE /", b"PATCH /", b"HEAD /"];

/// How a server did not serve a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerProblem {
    /// It did what no correct server does. The text follows its name: "replies `HTTP 500`".
    Error(String),
    /// It closed a connection that had had replies, in place of the next one.
    ClosedAfterUse,
    /// It declined, with this status.
    Refusal(String),
    /// The client gave up after this many nanoseconds.
    Silence(u64),
}

impl std::fmt::Display for ServerProblem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ServerProblem::Error(what) => f.write_str(what),
            ServerProblem::ClosedAfterUse => f.write_str(CLOSES),
            ServerProblem::Refusal(status) => write!(f, "replies `{status}`"),
            ServerProblem::Silence(ns) => write!(f, "does not reply within {} ms", ns / 1_000_000),
        }
    }
}

impl DigestField for ServerProblem {
    fn note(&self, fields: &mut DigestInputBuffer<'_>) {
        fields.text(&self.to_string());
    }
}

host::events! {
    /// Explains a client's next event, which is an operation that did not succeed or a failed run.
    pub enum ReplyEvent: "client" {
        /// A server has not served the client.
        Unserved = "request_unserved" {
            /// Its address.
            server: String = untold,
            /// What it did instead.
            problem: ServerProblem,
        } => Fine, "{server} {problem}";
    }
}

/// Follows the requests and replies of one connection, on the client's side.
#[derive(Debug, Default)]
pub struct ReplyMonitor {
    is_http: bool,
    /// The requests that have had a reply.
    reply_count: u64,
    last_reply_ns: u64,
    /// The longest pause after which a request has had a reply.
    survived_idle_ns: u64,
    /// When the client began to send the request that has no reply yet.
    waiting_since_ns: Option<u64>,
}

impl ReplyMonitor {
    /// The client sends `data`.
    pub fn on_request(&mut self, now_ns: u64, data: &[u8]) {
        if self.waiting_since_ns.is_none() {
            self.is_http = HTTP_METHODS.iter().any(|method| data.starts_with(method));
        }
        self.waiting_since_ns.get_or_insert(now_ns);
    }

    /// `data` arrives.
    pub fn on_reply(&mut self, now_ns: u64, data: &[u8]) -> Option<ServerProblem> {
        let data = if self.is_http { after_interim_responses(data)? } else { data };
        let idle_since_ns = std::mem::replace(&mut self.last_reply_ns, now_ns);
        // Only the start of a reply has its status.
        let requested_ns = self.waiting_since_ns.take()?;
        if self.reply_count > 0 {
            self.survived_idle_ns =
                self.survived_idle_ns.max(requested_ns.saturating_sub(idle_since_ns));
        }
        self.reply_count += 1;
        let start = &data[..data.len().min(STATUS_BYTES_MAX)];
        let may_be_http = start.starts_with(b"HTTP/") || b"HTTP/".starts_with(start);

        if self.is_http && !may_be_http {
            return Some(ServerProblem::Error("sends a reply that is not HTTP".into()));
        }
        problem_in_status(start)
    }

    /// The server closes or resets the connection.
    pub fn on_close(&mut self, now_ns: u64) -> Option<ServerProblem> {
        let requested_ns = self.waiting_since_ns.take()?;
        if now_ns < requested_ns + ROUND_TRIP_NS_MIN {
            return None;
        }
        if self.reply_count == 0 {
            return Some(ServerProblem::Error(CLOSES.into()));
        }
        // A server may take one request per connection. And after a longer pause than any before, the
        // request may have crossed an idle timeout.
        let idle_ns = requested_ns.saturating_sub(self.last_reply_ns);
        (self.reply_count > 1 && idle_ns <= self.survived_idle_ns + JITTER_NS)
            .then_some(ServerProblem::ClosedAfterUse)
    }

    /// The problem, if the client gives up now.
    pub fn silence(&self, now_ns: u64) -> Option<ServerProblem> {
        let waited_ns = now_ns.saturating_sub(self.waiting_since_ns?);
        (waited_ns >= SILENCE_NS_MIN).then_some(ServerProblem::Silence(waited_ns))
    }
}

/// Skips `100 Continue` and the like, which say nothing of the outcome. `None` if nothing follows yet.
fn after_interim_responses(mut data: &[u8]) -> Option<&[u8]> {
    while let Some([b'0', b'0' | b'2'..=b'9', ..]) = data.strip_prefix(b"HTTP/1.1 1")
        && let Some(end) = data.windows(4).position(|bytes| bytes == b"\r\n\r\n")
    {
        data = Some(&data[end + 4..]).filter(|rest| !rest.is_empty())?;
    }
    Some(data)
}

/// Recognises the errors of HTTP, Redis and memcached. A redirect, a conflict, a limit and an unavailable
/// or unimplemented service decline a request (RFC 9110, 15), and so does any error of Redis.
fn problem_in_status(start: &[u8]) -> Option<ServerProblem> {
    if !matches!(start.first(), Some(b'H' | b'-' | b'S')) {
        return None;
    }
    let start = String::from_utf8_lossy(start);
    let mut words = start.split_whitespace();
    match (words.next()?, words.next().and_then(|code| code.parse::<u16>().ok())) {
        ("HTTP/1.0" | "HTTP/1.1", Some(code @ (500 | 502 | 504))) => {
            Some(ServerProblem::Error(format!("replies `HTTP {code}`")))
        }
        (
            "HTTP/1.0" | "HTTP/1.1",
            Some(code @ (300..=399 | 408 | 409 | 412 | 421..=429 | 501..)),
        ) => Some(ServerProblem::Refusal(format!("HTTP {code}"))),
        ("SERVER_ERROR", _) => Some(ServerProblem::Error("replies `SERVER_ERROR`".into())),
        (error, _) => {
            let name = error.strip_prefix('-')?;
            (!name.is_empty() && name.bytes().all(|byte| byte.is_ascii_uppercase()))
                .then(|| ServerProblem::Refusal(error.into()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn problem(request: &str, reply: &str) -> String {
        let mut monitor = ReplyMonitor::default();
        monitor.on_request(0, request.as_bytes());
        match monitor.on_reply(MS, reply.as_bytes()) {
            Some(ServerProblem::Error(what)) => what,
            Some(_) => "refusal".into(),
            None => "answer".into(),
        }
    }

    #[test]
    fn only_a_failure_of_the_server_is_an_error() {
        for (reply, expected) in [
            ("HTTP/1.1 500 Oops", "replies `HTTP 500`"),
            ("HTTP/1.1 103 Hint\r\nLink: a\r\n\r\nHTTP/1.1 500 Oops", "replies `HTTP 500`"),
            ("HTTP/1.0 502 Bad Gateway", "replies `HTTP 502`"),
            ("\x01\x02 junk", "sends a reply that is not HTTP"),
            ("HTTP/1.1 503 Busy", "refusal"),
            ("HTTP/1.1 507 Over quota", "refusal"),
            ("HTTP/1.1 429 Slow down", "refusal"),
            ("HTTP/1.1 409 Conflict", "refusal"),
            ("HTTP/1.1 200 500", "answer"),
            ("HT", "answer"),
        ] {
            assert_eq!(problem("PUT /k HTTP/1.1", reply), expected, "{reply}");
        }
        assert_eq!(problem("SET k v", "-READONLY replica"), "refusal");
        assert_eq!(problem("incr k", "-1"), "answer");
    }

    #[test]
    fn a_close_drops_a_request_only_if_the_connection_was_usable() {
        let drops = |reply_count: u64, idle_ns: u64, wait_ns: u64| {
            let mut monitor = ReplyMonitor::default();
            let mut now = 0;
            for _ in 0..reply_count {
                now += 30 * MS;
                monitor.on_request(now, b"ping");
                monitor.on_reply(now, b"pong");
            }
            monitor.on_request(now + idle_ns, b"ping");
            monitor.on_close(now + idle_ns + wait_ns).is_some()
        };
        assert!(drops(0, 0, MS) && drops(5, 20 * MS, MS) && drops(5, 0, MS));
        // One request for each connection;  an idle timeout.
        assert!(!drops(1, 20 * MS, MS) && !drops(5, 31 * MS, MS));
        assert!(!drops(5, 20 * MS, 0), "the close was there before the request");
    }
}
