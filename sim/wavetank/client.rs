//! The client of a [`Storm`](crate::Storm). It reports its operations as lines on stdout, which the
//! simulator timestamps and checks like those of any other client program. Rust's stdout is
//! line-buffered, so each line is written immediately.

use std::sync::atomic::{AtomicU64, Ordering};

use testkit::replay::HOSTS_ENV_VAR;

const PHASE_ENV_VAR: &str = "WAVETANK_PHASE";
const CLIENT_RUN_ENV_VAR: &str = "WAVETANK_RUN";
const CLIENT_NUMBER_ENV_VAR: &str = "WAVETANK_CLIENT";

/// The context of a test client, which runs on its own simulated host.
#[derive(Clone, Debug)]
pub struct Client {
    /// The client's index, starting at 0.
    pub number: u64,
    /// The names of the cluster's hosts.
    pub hosts: Vec<String>,
    /// Whether this is the final run, after all faults were healed and all hosts were power-cycled.
    pub after: bool,
    /// The number of earlier runs of this client. Each run is a new process, so no other state
    /// carries over.
    pub run: u64,
}

impl Client {
    pub(crate) fn from_env() -> Client {
        let var = |name: &str| std::env::var(name).unwrap_or_default();
        Client {
            number: var(CLIENT_NUMBER_ENV_VAR).parse().unwrap_or(0),
            hosts: var(HOSTS_ENV_VAR).split(',').map(str::to_string).collect(),
            after: var(PHASE_ENV_VAR) == "after",
            run: var(CLIENT_RUN_ENV_VAR).parse().unwrap_or(0),
        }
    }

    /// Returns the address of the first host as `name:port`.
    pub fn first_host_address(&self, port: u16) -> String {
        format!("{}:{port}", self.hosts[0])
    }

    /// Records the start of a write. Call it before sending the request.
    pub fn invoke_write(&self, key: &str, value: &str) -> Operation {
        Operation::invoke("write", key, json_string(value))
    }

    /// Records the start of a read. Complete it with [`Operation::found`].
    pub fn invoke_read(&self, key: &str) -> Operation {
        Operation::invoke("read", key, json_string_or_null(None))
    }

    /// Records the start of a compare-and-set. If it does not swap, complete it with
    /// [`Operation::fail`].
    pub fn invoke_cas(&self, key: &str, expected: Option<&str>, new: &str) -> Operation {
        Operation::invoke(
            "cas",
            key,
            format!("[{}, {}]", json_string_or_null(expected), json_string(new)),
        )
    }

    /// Records a write after the service has acknowledged it. Prefer [`Client::invoke_write`],
    /// which gives the checks more information.
    pub fn record_acked_write(&self, key: &str, value: &str) {
        println!(
            "{{\"f\": \"write\", \"key\": {}, \"in\": {}}}",
            json_string(key),
            json_string(value)
        );
    }

    /// Records a read after the service has responded. `value` is `None` if the key is missing.
    pub fn record_read(&self, key: &str, value: Option<&str>) {
        let value = json_string_or_null(value);
        println!("{{\"f\": \"read\", \"key\": {}, \"out\": {value}}}", json_string(key));
    }
}

/// An operation in progress. If it is dropped, for example after a timeout or by `?`, its outcome
/// is unknown: it may take effect at any later time, or never.
#[derive(Debug)]
#[must_use = "an operation that is dropped has an unknown outcome"]
pub struct Operation {
    /// The JSON fields that the invocation and completion lines share.
    shared_json_fields: String,
    value_json: String,
    outcome: &'static str,
}

impl Operation {
    fn invoke(f: &str, key: &str, value_json: String) -> Operation {
        // Each operation gets its own Jepsen process id, so any number of them may be in progress.
        static NEXT_PROCESS_ID: AtomicU64 = AtomicU64::new(0);
        let process = NEXT_PROCESS_ID.fetch_add(1, Ordering::Relaxed);
        let shared_json_fields =
            format!("\"process\": {process}, \"f\": \"{f}\", \"key\": {}", json_string(key));
        let operation = Operation { shared_json_fields, value_json, outcome: "info" };
        operation.print_event("invoke");
        operation
    }

    /// Records that the service acknowledged the write or the swap.
    pub fn ok(mut self) {
        self.outcome = "ok";
    }

    /// Records the value that the read returned, or `None` if the key is missing.
    pub fn found(mut self, value: Option<&str>) {
        self.value_json = json_string_or_null(value);
        self.ok();
    }

    /// Records that the operation definitely had no effect.
    pub fn fail(mut self) {
        self.outcome = "fail";
    }

    fn print_event(&self, kind: &str) {
        println!(
            "{{\"type\": \"{kind}\", {}, \"value\": {}}}",
            self.shared_json_fields, self.value_json
        );
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        self.print_event(self.outcome);
    }
}

fn json_string_or_null(value: Option<&str>) -> String {
    value.map_or("null".to_string(), json_string)
}

/// Encodes `text` as a JSON string literal.
fn json_string(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
