//! The checks of client operations work for a user's own Rust node: a store without versions, whose
//! workload has its own operation names and values.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, Conn, DeliveryMode, File, Host, InjectedBug, IoClass, Members, OpenMode};
use record::event::OpOutcome;
use runner::library::Library;
use seed::outcome::{Outcome, Verdict};
use seed::registry::{NoParams, Registry, define_node, define_workload};
use seed::run::{Hooks, Options, leak, run_seed};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};

use crate::program::scratch_dir;

const INJECTED_BUGS: &[(&str, &str)] = &[
    ("forgets", "logs only the first write to each key"),
    ("caches", "serves the first value that a connection read from a key"),
];
const CLASS: IoClass = IoClass("client");
const KEY_COUNT: u8 = 2;
const SEED_COUNT: u64 = 15;
/// Added to each byte that is stored, to give values that are not small numbers.
const VALUE_BASE: u64 = 7_000_000_000;

fn message(bytes: &[u8]) -> Chunks {
    Bytes::copy_from_slice(bytes).into()
}

/// The log of (key, value) bytes, and each key's offset in it and value.
struct Store {
    log: File,
    table: Mutex<BTreeMap<u8, (u64, u8)>>,
}

/// Serves `[key, value]` as a write, and `[key]` as a read.
async fn serve(host: Host, store: Arc<Store>, connection: Conn) -> io::Result<()> {
    let (mut sender, mut receiver) = connection.split();
    let mut cache = BTreeMap::new();
    while let Some(request) = receiver.recv().await? {
        let request = request.to_bytes();
        let key = request[0];
        let mut found = store.table.lock().unwrap().get(&key).map(|(_, value)| *value);
        if let Some(&value) = request.get(1) {
            let is_logged = found.is_none() || !host.is_bug_enabled(InjectedBug("forgets"));
            let offset = if is_logged {
                store.log.append(CLASS, message(&request)).await?
            } else {
                u64::MAX
            };
            store.log.sync(CLASS).await?;
            let mut table = store.table.lock().unwrap();
            if table.get(&key).is_none_or(|(newest, _)| *newest <= offset) {
                table.insert(key, (offset, value));
            }
        } else if host.is_bug_enabled(InjectedBug("caches")) {
            found = *cache.entry(key).or_insert(found);
        }
        // Concurrent writes are thus acknowledged in any order.
        let delay = host.rng("delay", host.now().0).below(5_000);
        host.clock().sleep(Duration::from_micros(delay)).await;
        sender.send(CLASS, message(&[found.unwrap_or(0)])).await?;
    }
    Ok(())
}

async fn run_node(host: Host, _: NoParams, members: Members) -> io::Result<()> {
    let log = host.disk().open("log", OpenMode::CreateIfMissing).await?;
    host.disk().sync_dir().await?;
    let records = log.read_at(0, log.len().await?).await?.to_bytes();
    let table = records.as_chunks().0.iter().map(|&[key, value]| (key, (0, value))).collect();
    let store = Arc::new(Store { log, table: Mutex::new(table) });
    let listener = host.net().listen(&members.all[0].client_addr).await?;
    loop {
        let serving = serve(host.clone(), store.clone(), listener.accept().await?);
        host.thread("serve").spawn("serve", async { drop(serving.await) });
    }
}

/// Clients that alternate between two writes and a read, with these operation names.
#[derive(Clone, Copy)]
struct Names {
    writes: [&'static str; 2],
    read: &'static str,
}

impl Workload for Names {
    fn clients(&self) -> u64 {
        3
    }
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(*self)
    }
}

async fn connect(client: &Client) -> (host::Sender, host::Receiver) {
    let address = &client.members.all[0].client_addr;
    let timeout = Duration::from_secs(1);
    loop {
        client.host.clock().sleep(Duration::from_millis(100)).await;
        if let Ok(connection) = client.host.net().dial(address, timeout, DeliveryMode::Stream).await
        {
            return connection.split();
        }
    }
}

/// Returns the (version, value) in the response.
async fn request(
    connection: &mut (host::Sender, host::Receiver),
    bytes: &[u8],
) -> Option<(u64, u64)> {
    connection.0.send(CLASS, message(bytes)).await.unwrap();
    let value = connection.1.recv().await.unwrap().unwrap().to_bytes()[0];
    (value > 0).then_some((0, VALUE_BASE + u64::from(value)))
}

impl WorkloadRun for Names {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut connection = connect(&client).await;
            for op in 0..20 {
                let key = client.host.rng("load", op).below(KEY_COUNT.into()) as u8;
                let name = format!("k{key}");
                let value = 1 + client.index * 20 + op;
                if let Some(kind) = self.writes.get(op as usize % 3) {
                    client.record_invocation(op, kind, &name, VALUE_BASE + value);
                    request(&mut connection, &[key, value as u8]).await;
                } else {
                    client.record_invocation(op, self.read, &name, 0);
                    client.record_read(op, &name, request(&mut connection, &[key]).await);
                }
                client.record_return(op, OpOutcome::Ok, 0, 0);
            }
        })
    }

    fn read_back(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let mut connection = connect(&client).await;
            for key in 0..KEY_COUNT {
                client.record_read_back(&format!("k{key}"), request(&mut connection, &[key]).await);
            }
        })
    }
}

/// Runs all seeds with one check, and with the injected bug `bug` unless it is empty.
fn run_seeds(workload: &str, check: &str, bug: &str) -> Vec<Outcome> {
    let registry = leak(Registry {
        nodes: vec![define_node("own", "A store.", INJECTED_BUGS, &[], |_| Ok(()), run_node)],
        workloads: vec![
            define_workload("put", "", |_: NoParams| Ok(Names { writes: ["put"; 2], read: "get" })),
            define_workload("write", "", |_: NoParams| {
                Ok(Names { writes: ["write"; 2], read: "read" })
            }),
            define_workload("store", "", |_: NoParams| {
                Ok(Names { writes: ["store"; 2], read: "get" })
            }),
            define_workload("mixed", "", |_: NoParams| {
                Ok(Names { writes: ["put", "store"], read: "get" })
            }),
        ],
        faults: faults::words(),
        checks: checks::definitions(),
        ..Registry::default()
    });
    let directory = format!("own-node-{workload}-{check}-{bug}");
    let path = scratch_dir(&directory).join("own.toml");
    let text = format!(
        "title = 'A test'\nprofile = 'ssd_lan'\nduration = '2s'\n[cluster]\nnode = 'own'\nhosts = 1\n\
         [[workload]]\nkind = '{workload}'\n[check]\nalways = ['{check}']\n"
    );
    std::fs::write(&path, text).unwrap();
    let scenario = Library::discover(registry).load(path.to_str().unwrap(), &[]);
    let scenario = Arc::new(scenario.unwrap_or_else(|e| panic!("{e:?}")));
    let run = |seed| {
        let mut options = Options::seed(seed);
        options.plants.extend((!bug.is_empty()).then(|| bug.to_string()));
        run_seed(&scenario, registry, &options, Hooks::default()).unwrap()
    };
    (0..SEED_COUNT).map(run).collect()
}

fn assert_verdicts(runs: &[Outcome], expected: Verdict) {
    for outcome in runs {
        assert_eq!(outcome.verdict, expected, "{:?} {:?}", outcome.violations, outcome.undecided);
    }
}

#[test]
fn correct_store_without_versions_passes() {
    for workload in ["put", "write"] {
        for check in ["acked_durable", "linearizable", "read_fresh", "reads_valid"] {
            let runs = run_seeds(workload, check, "");
            assert_verdicts(&runs, Verdict::Pass);
            let compared = if check == "acked_durable" { 6 } else { 18 };
            assert_eq!(runs[0].evidence.compared_by_check[check], compared, "{check}");
            assert_eq!(runs[0].evidence.notes, []);
        }
    }
}

#[test]
fn lost_and_stale_writes_are_shown_with_the_recorded_names_and_values() {
    for (check, bug, code) in
        [("acked_durable", "forgets", "lost_write"), ("linearizable", "caches", "not_linearizable")]
    {
        let runs = run_seeds("write", check, bug);
        assert_verdicts(&runs, Verdict::Fail);
        for outcome in &runs {
            let evidence = &outcome.evidence;
            assert_eq!(evidence.violation_kind.as_ref().unwrap().code, code);
            assert!(outcome.violations[0].text.contains(" 70000000"), "{:?}", outcome.violations);
            let table = &evidence.violation_operations;
            let blamed = table.iter().find(|op| op.blamed).unwrap();
            assert!(blamed.text.starts_with("read \"k"), "{table:?}");
            assert_eq!(blamed.is_final, check == "acked_durable");
            assert!(table.iter().any(|op| op.text.contains("\" = 70000000")), "{table:?}");
        }
    }
    assert_verdicts(&run_seeds("write", "read_fresh", "caches"), Verdict::Fail);
}

#[test]
fn unknown_operation_name_is_reported_and_never_passes_on_nothing() {
    for check in ["acked_durable", "linearizable"] {
        let runs = run_seeds("store", check, "");
        assert_verdicts(&runs, Verdict::Vacuous);
        let expected = format!("`{check}` ignores operations named `store`");
        assert!(runs[0].undecided[0].starts_with(&expected));

        // The unknown writes explain what looks like a violation.
        let runs = run_seeds("mixed", check, "");
        assert!(runs.iter().any(|run| run.verdict == Verdict::Unknown));
        for run in runs {
            assert_ne!(run.verdict, Verdict::Fail, "{:?}", run.violations);
            assert!(run.evidence.notes[0].text.starts_with(&expected));
        }
    }
}
