//! Clients that are programs: a script, a test, a tool. Each client's host runs the command again and again
//! while the storm lasts, and once more when all is healed and the power has been off and on.
//! `WAVETANK_PHASE` says which it is: `load` or `after`. What a command ends with is the outcome of one
//! operation.
//!
//! A command may say more: each line that it prints and that is an operation of the format that `judge`
//! reads (`{"f": "write", "key": "a", "in": 1}`) is recorded as one. What it wrote and was told is so must
//! be there when it reads again `after`. Only its own order counts, so each key has one client that writes
//! it. A value that nobody told of counts as a write that was cut short; so a damaged one is not told from
//! that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::settings::Text;
use host::unit::Span;
use kernel::event::OpEnd;
use kernel::workload::{Client, ClientFuture, Load, Workload};
use programs::{Program, ProgramEvent, run};
use serde_json::Value;

use crate::Anew;
use crate::kv::draw_span;
use crate::lock;

host::settings! {
    /// What runs on the hosts of the cluster.
    pub enum Cluster { Programs = "programs", Nodes = "nodes" }

    /// The parameters of `program`.
    pub struct Params {
        /// The command. `{hosts}` and `{hosts:PORT}` are the cluster's hosts.
        run: Text = "";
        /// How many clients run it at the same time.
        clients: u64 = "1", "1..1000";
        /// How often each of them runs it.
        count: u64 = "10", "1..1000000";
        /// What runs on the cluster's hosts: programs as well, or nodes of this project, whose own network
        /// layer says how long each message is.
        cluster: Cluster = "programs";
        /// The pause after each time.
        think: Span = "10ms..50ms", "0ns..1h";
        /// How long it is run again when all is healed until it succeeds.
        within: Duration = "10s", "1ms..1h";
    }
}

/// Reads during the load are numbered apart from writes that come out by them.
const READS: u64 = 1 << 63;

/// Whatever may have been done after all others counts as later than they.
const LATE: u64 = 1 << 62;

/// The kind of operation that stands for a whole command.
const RUN: &str = "run";

pub const ABOUT: &str = "Clients run a command again and again; after a blackout it must succeed.";

pub fn make(params: Params) -> Result<impl Workload, String> {
    if !params.run.0.is_empty() {
        programs::find(&params.run.0)?;
    }
    let clients = params.clients;
    let start = move || Command { params: params.clone(), written: Arc::default() };
    Ok(Anew { clients, start })
}

struct Command {
    params: Params,
    written: Arc<Written>,
}

/// What stands under each key: the version of each value that was written.
#[derive(Default)]
struct Written {
    values: Mutex<BTreeMap<(String, String), u64>>,
    /// Those without a known outcome, which may be done after later ones.
    unclear: Mutex<BTreeSet<u64>>,
    /// What was said of lines that are no operations.
    doubts: Mutex<BTreeSet<String>>,
    /// How often each client has run its command.
    runs: Mutex<BTreeMap<u64, u64>>,
}

impl Written {
    /// The number of a value: what it was written as.
    fn find(&self, key: &str, value: &str) -> Option<u64> {
        let written = lock(&self.values);
        written.get(&(key.to_string(), value.to_string())).copied()
    }

    /// Whether that was not said yet.
    fn is_new(&self, why: &str) -> bool {
        lock(&self.doubts).insert(why.to_string())
    }

    /// When a write has taken effect, by the number of its operation.
    fn place(&self, version: u64) -> u64 {
        let unclear = lock(&self.unclear);
        if unclear.contains(&version) { LATE | version } else { version }
    }

    fn add(&self, key: &str, value: &str, version: u64, end: OpEnd) {
        if end == OpEnd::Unknown {
            lock(&self.unclear).insert(version);
        }
        let mut written = lock(&self.values);
        written.insert((key.to_string(), value.to_string()), version);
    }
}

/// An operation that a command has printed.
#[derive(Debug, PartialEq, Eq)]
struct Told {
    writes: bool,
    key: String,
    value: Option<String>,
    end: OpEnd,
}

/// The operation of a line, if it is one. The error says why something that looks like one is none.
fn parse(line: &str) -> Result<Option<Told>, String> {
    let line = line.trim_start_matches('\u{feff}').trim();
    if !line.starts_with('{') {
        return Ok(None);
    }
    let Ok(op) = serde_json::from_str::<Value>(line) else {
        let meant = ["\"f\"", "'f'"].iter().any(|f| line.contains(f));
        return if meant { Err("that is no JSON".into()) } else { Ok(None) };
    };
    let text = |name: &str| match op.get(name) {
        None | Some(Value::Null) => None,
        Some(Value::String(text)) => Some(text.clone()),
        Some(other) => Some(other.to_string()),
    };
    let writes = match text("f").as_deref() {
        Some("write" | "put") => true,
        Some("read" | "get") => false,
        Some(other) => return Err(format!("`f` is `{other}`, and not `write` or `read`")),
        None if op.get("key").is_some() => return Err("`f` is missing: `write` or `read`".into()),
        None => return Ok(None),
    };
    let end = match op.get("status").and_then(Value::as_str) {
        None | Some("ok") => OpEnd::Ok,
        Some("fail") => OpEnd::Fail,
        Some(_) => OpEnd::Unknown,
    };
    let key = text("key").ok_or("`key` is missing")?;
    let value = text(if writes { "in" } else { "out" });
    if writes && value.is_none() {
        return Err("`in` is missing, what was written".into());
    }
    Ok(Some(Told { writes, key, value, end }))
}

impl Command {
    /// Runs the command once; whether it succeeded. `None`: it can't be run to its end.
    async fn run(&self, client: &Client, phase: &'static str, op: u64) -> Option<bool> {
        let before = {
            let mut runs = lock(&self.written.runs);
            let before = runs.entry(client.number).or_default();
            *before += u64::from(phase == "load");
            *before - u64::from(phase == "load")
        };
        let program = Program::new(&self.params.run.0, client.host.name(), &client.members);
        let mut program = program.ok()?;
        program.ends_with_first = true;
        program.run = op + u64::from(phase == "after");
        program.env.push(format!("WAVETANK_PHASE={phase}"));
        program.env.push(format!("WAVETANK_CLIENT={}", client.index));
        program.env.push(format!("WAVETANK_RUN={before}"));
        program.framed = self.params.cluster == Cluster::Nodes;
        let (hearer, written) = (client.clone(), self.written.clone());
        let count = Mutex::new(0_u64);
        program.hears = Some(Arc::new(move |line: &str| {
            let told = match parse(line) {
                Ok(Some(told)) => told,
                Ok(None) => return false,
                Err(why) => {
                    if written.is_new(&why) {
                        hearer.host.emit(ProgramEvent::Untold { why });
                    }
                    return false;
                }
            };
            let mut count = lock(&count);
            *count += 1;
            record(&hearer, &written, phase, op + *count, &told);
            true
        }));
        match run(client.host.clone(), program).await {
            Ok(0) => Some(true),
            Ok(code) => {
                client.host.emit(ProgramEvent::Ended { code });
                Some(false)
            }
            Err(why) => {
                client.host.emit(ProgramEvent::Stuck { why: why.to_string() });
                None
            }
        }
    }
}

/// Records an operation that a command has printed.
fn record(client: &Client, written: &Written, phase: &str, op: u64, told: &Told) {
    let Told { writes, key, value, end } = told;
    let value = value.as_deref();
    if *writes {
        written.add(key, value.unwrap_or_default(), op, *end);
        client.invoked(op, "put", key, op);
        client.returned(op, *end, if *end == OpEnd::Ok { op } else { 0 }, op);
    } else if *end == OpEnd::Ok {
        let found = value.map(|value| {
            let version = written.find(key, value).unwrap_or_else(|| {
                // A command that was cut short could not tell of it: it was under way, and may have been
                // done.
                written.add(key, value, op, OpEnd::Unknown);
                client.invoked(op, "put", key, op);
                client.returned(op, OpEnd::Unknown, 0, op);
                op
            });
            (version, version)
        });
        match phase {
            "after" => {
                client.read_back(key, found.map(|(version, id)| (written.place(version), id)))
            }
            _ => {
                let op = op | READS;
                client.invoked(op, "get", key, 0);
                client.read(op, key, found);
                client.returned(op, OpEnd::Ok, 0, 0);
            }
        }
    }
}

/// The numbers of one command's operations begin here; each has room for a million.
fn first_op(client: &Client, time: u64) -> u64 {
    (client.number << 32) | (time * 1_000_000)
}

impl Load for Command {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            for time in 0..self.params.count {
                let op = first_op(&client, time);
                if !client.skips(op) {
                    client.invoked(op, RUN, &self.params.run.0, 0);
                    let succeeds = self.run(&client, "load", op).await == Some(true);
                    client.returned(op, if succeeds { OpEnd::Ok } else { OpEnd::Fail }, 0, 0);
                }
                let pause = draw_span(self.params.think, &mut client.host.rng("load", time));
                client.host.clock().sleep(pause).await;
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let until = client.host.now() + self.params.within;
            let op = first_op(&client, self.params.count);
            client.invoked(op, RUN, &self.params.run.0, 0);
            loop {
                let done = self.run(&client, "after", op).await;
                if done != Some(false) || client.host.now() >= until {
                    let end = if done == Some(true) { OpEnd::Ok } else { OpEnd::Fail };
                    client.returned(op, end, 0, 0);
                    return;
                }
                client.host.clock().sleep(Duration::from_millis(100)).await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_was_not_answered_may_be_the_last() {
        let written = Written::default();
        written.add("key", "one", 1, OpEnd::Unknown);
        written.add("key", "two", 2, OpEnd::Ok);
        assert!(written.place(1) > written.place(2));
    }

    #[test]
    fn a_line_is_an_operation_or_something_that_was_printed() {
        let told = parse(r#"{"f": "write", "key": "a", "in": 1}"#).unwrap().unwrap();
        let wanted =
            Told { writes: true, key: "a".into(), value: Some("1".into()), end: OpEnd::Ok };
        assert_eq!(told, wanted);
        let told =
            parse("\u{feff}{\"f\":\"read\",\"key\":\"a\",\"out\":null,\"status\":\"info\"}\r")
                .unwrap()
                .unwrap();
        assert_eq!((told.writes, told.value, told.end), (false, None, OpEnd::Unknown));
        for other in ["hello", "{", "{\"level\": \"info\"}", ""] {
            assert_eq!(parse(other), Ok(None), "{other}");
        }
        for (wrong, why) in [
            ("{'f': 'write', 'key': 'a', 'in': 1}", "no JSON"),
            (r#"{"f": "wrote", "key": "a", "in": 1}"#, "`f` is `wrote`"),
            (r#"{"f": "write", "key": "a"}"#, "`in` is missing"),
            (r#"{"key": "a", "in": 1}"#, "`f` is missing"),
        ] {
            assert!(parse(wrong).unwrap_err().contains(why), "{wrong}");
        }
    }
}
