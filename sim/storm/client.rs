//! The client of a [`Storm`](crate::Storm), and how it reports its operations: as lines on stdout, which
//! the simulator timestamps and checks like those of any other client program. Rust's stdout is
//! line-buffered, so every line arrives by itself.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::HOSTS;

const PHASE: &str = "WAVETANK_PHASE";
const RUN: &str = "WAVETANK_RUN";
const NUMBER: &str = "WAVETANK_CLIENT";

/// A client, on a host of its own.
#[derive(Clone, Debug)]
pub struct Client {
    /// Its number, from 0.
    pub number: u64,
    /// The names of the cluster's hosts.
    pub hosts: Vec<String>,
    /// Whether the storm is over: everything is healed and the power has been off and on.
    pub after: bool,
    /// How often it has run before. It remembers nothing else: each run is a process of its own.
    pub run: u64,
}

impl Client {
    pub(crate) fn here() -> Client {
        let var = |name: &str| std::env::var(name).unwrap_or_default();
        Client {
            number: var(NUMBER).parse().unwrap_or(0),
            hosts: var(HOSTS).split(',').map(str::to_string).collect(),
            after: var(PHASE) == "after",
            run: var(RUN).parse().unwrap_or(0),
        }
    }

    /// Where the first host listens, for whatever dials by name.
    pub fn address(&self, port: u16) -> String {
        format!("{}:{port}", self.hosts[0])
    }

    /// Records that a write begins. Call it before the request is sent.
    pub fn invoke_write(&self, key: &str, value: &str) -> Operation {
        Operation::invoke("write", key, json(value))
    }

    /// Records that a read begins. Complete it with [`Operation::found`].
    pub fn invoke_read(&self, key: &str) -> Operation {
        Operation::invoke("read", key, nullable(None))
    }

    /// Records that a compare-and-set begins. If it does not swap, complete it with [`Operation::fail`].
    pub fn invoke_cas(&self, key: &str, expected: Option<&str>, new: &str) -> Operation {
        Operation::invoke("cas", key, format!("[{}, {}]", nullable(expected), json(new)))
    }

    /// Records a write after the service has acknowledged it. [`Client::invoke_write`] gives the checks
    /// more to work with.
    pub fn wrote(&self, key: &str, value: &str) {
        println!("{{\"f\": \"write\", \"key\": {}, \"in\": {}}}", json(key), json(value));
    }

    /// Records a read after the service has answered it; `None` if the key is missing.
    pub fn read(&self, key: &str, value: Option<&str>) {
        let value = nullable(value);
        println!("{{\"f\": \"read\", \"key\": {}, \"out\": {value}}}", json(key));
    }
}

/// An operation that has begun. If it is dropped, as after a timeout or by `?`, its outcome is unknown: it
/// may take effect at any later time, or never.
#[derive(Debug)]
#[must_use = "an operation that is dropped has an unknown outcome"]
pub struct Operation {
    /// The fields that its invocation and completion share.
    fields: String,
    value: String,
    outcome: &'static str,
}

impl Operation {
    fn invoke(f: &str, key: &str, value: String) -> Operation {
        // Each operation is a process of its own, so any number of them may be open.
        static PROCESSES: AtomicU64 = AtomicU64::new(0);
        let process = PROCESSES.fetch_add(1, Ordering::Relaxed);
        let fields = format!("\"process\": {process}, \"f\": \"{f}\", \"key\": {}", json(key));
        let operation = Operation { fields, value, outcome: "info" };
        operation.print("invoke");
        operation
    }

    /// The service has acknowledged the write or the swap.
    pub fn ok(mut self) {
        self.outcome = "ok";
    }

    /// The read has returned this value; `None` if the key is missing.
    pub fn found(mut self, value: Option<&str>) {
        self.value = nullable(value);
        self.ok();
    }

    /// The operation certainly had no effect.
    pub fn fail(mut self) {
        self.outcome = "fail";
    }

    fn print(&self, kind: &str) {
        println!("{{\"type\": \"{kind}\", {}, \"value\": {}}}", self.fields, self.value);
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        self.print(self.outcome);
    }
}

fn nullable(value: Option<&str>) -> String {
    value.map_or("null".to_string(), json)
}

/// A text as JSON has it.
fn json(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
