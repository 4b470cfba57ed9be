//! A replicated log whose costs are all adjustable.
//!
//! A write is parsed, waits for the periodic commit, is synced and is then replicated. Two background
//! tasks get in its way. Two more costs are decoys: the replica's scrubber is always busy, and its
//! indexer works on every write, but only after it has answered.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Chunks, Conn, DeliveryMode, Host, IoClass, Members, Mutex, OpenMode, Work};
use record::event::OpOutcome;
use runner::library::Library;
use seed::observe::{RunObservers, idle_observer};
use seed::outcome::Outcome;
use seed::registry::{NoParams, Registry, define_node, define_workload};
use seed::run::{Hooks, Options, leak, run_seed};
use seed::workload::{Client, ClientFuture, Workload, WorkloadRun};
use tokio_real::sync::oneshot;

use super::experiment::Costs;
use crate::program::{project_root, scratch_dir};

const CLASS: IoClass = IoClass("ledger");
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

host::settings! {
    /// The costs that are not the profile's.
    pub struct Config {
        /// The work to parse a write.
        parse_us: u64 = "0", "0..1000000000";
        /// The pause between two commits.
        commit_us: u64 = "0", "0..1000000000";
        /// The padding of each message to the replica.
        replicate_kb: u64 = "0", "0..1000000000";
        /// The length of a periodic job on the thread that parses.
        reindex_us: u64 = "0", "0..1000000000";
        /// The size of a periodic write to the disk of the log.
        compact_kb: u64 = "0", "0..1000000000";
        /// The replica's work for each commit, after its answer.
        index_us: u64 = "0", "0..1000000000";
    }
}

type Waiting = Arc<Mutex<Vec<oneshot::Sender<()>>>>;

/// Each costs a few tenths of a millisecond for each write.
pub fn usual_costs() -> Costs {
    Costs::from([
        ("parse_us", 300),
        ("commit_us", 600),
        ("fsync_us", 300),
        ("link_us", 80),
        ("replicate_kb", 300),
        ("reindex_us", 2_000),
        ("compact_kb", 1_000),
        ("index_us", 50_000),
    ])
}

fn zeros(kb: u64) -> Chunks {
    static BLOCK: [u8; 100_000] = [0; 100_000];
    let mut chunks = Chunks::from(Bytes::from_static(&BLOCK[..1 + kb as usize % 100 * 1_000]));
    (0..kb / 100).for_each(|_| chunks.push(Bytes::from_static(&BLOCK)));
    chunks
}

/// The profile charges a microsecond for each byte.
async fn compute(host: &Host, thread: &'static str, kind: &'static str, us: u64) {
    host.thread(thread).run_job(Work { kind, bytes: us }, || ()).await;
}

async fn pause_randomly(host: &Host, stream: &'static str, key: u64, mean_us: u64) {
    let us = host.rng(stream, key).below(2 * mean_us);
    host.clock().sleep(Duration::from_micros(us)).await;
}

async fn connect(host: &Host, address: &host::Addr) -> (host::Sender, host::Receiver) {
    loop {
        host.clock().sleep(Duration::from_millis(50)).await;
        if let Ok(connection) =
            host.net().dial(address, CONNECT_TIMEOUT, DeliveryMode::Stream).await
        {
            return connection.split();
        }
    }
}

async fn serve(host: Host, config: Config, waiting: Waiting, client: Conn) -> io::Result<()> {
    let (mut sender, mut receiver) = client.split();
    while receiver.recv().await?.is_some() {
        compute(&host, "front", "parse", config.parse_us).await;
        let (done, committed) = oneshot::channel();
        waiting.lock().push(done);
        committed.await.map_err(io::Error::other)?;
        sender.send(CLASS, zeros(0)).await?;
    }
    Ok(())
}

async fn commit(host: Host, config: Config, waiting: Waiting, members: Members) -> io::Result<()> {
    let log = host.disk().open("log", OpenMode::CreateIfMissing).await?;
    let (mut sender, mut receiver) = connect(&host, &members.all[1].client_addr).await;
    loop {
        host.clock().sleep(Duration::from_micros(config.commit_us)).await;
        let batch = std::mem::take(&mut *waiting.lock());
        if !batch.is_empty() {
            log.append(CLASS, zeros(0)).await?;
            log.sync(CLASS).await?;
            sender.send(CLASS, zeros(config.replicate_kb)).await?;
            receiver.recv().await?;
            batch.into_iter().for_each(|done| _ = done.send(()));
        }
    }
}

async fn reindex(host: Host, us: u64) {
    for round in 0..u64::MAX {
        pause_randomly(&host, "reindex", round, 20_000).await;
        compute(&host, "front", "reindex", us).await;
    }
}

async fn compact(host: Host, kb: u64) -> io::Result<()> {
    let table = host.disk().open("table", OpenMode::CreateIfMissing).await?;
    for round in 0..u64::MAX {
        pause_randomly(&host, "compact", round, 20_000).await;
        table.write_at(CLASS, vec![(0, zeros(kb))]).await?;
        table.sync(CLASS).await?;
    }
    Ok(())
}

async fn replicate(host: Host, config: Config, primary: Conn) -> io::Result<()> {
    let scrubber = host.clone();
    host.thread("scrub").spawn("scrub", async move {
        loop {
            compute(&scrubber, "scrub", "scrub", 10_000).await;
        }
    });
    let (mut sender, mut receiver) = primary.split();
    while receiver.recv().await?.is_some() {
        let indexer = host.clone();
        let index = async move { compute(&indexer, "index", "index", config.index_us).await };
        host.thread("index").spawn("index", index);
        sender.send(CLASS, zeros(0)).await?;
    }
    Ok(())
}

async fn run_node(host: Host, config: Config, members: Members) -> io::Result<()> {
    let listener = host.net().listen(&members.get(members.me).unwrap().client_addr).await?;
    if members.me == 2 {
        return replicate(host, config, listener.accept().await?).await;
    }
    let waiting = Waiting::new(Mutex::new(Vec::new()));
    let committing = commit(host.clone(), config.clone(), waiting.clone(), members);
    host.thread("commit").spawn("commit", async { drop(committing.await) });
    host.thread("front").spawn("reindex", reindex(host.clone(), config.reindex_us));
    let compacting = compact(host.clone(), config.compact_kb);
    host.thread("compact").spawn("compact", async { drop(compacting.await) });
    loop {
        let client = listener.accept().await?;
        let serving = serve(host.clone(), config.clone(), waiting.clone(), client);
        host.thread("front").spawn("serve", async { drop(serving.await) });
    }
}

struct Writers;

impl Workload for Writers {
    fn clients(&self) -> u64 {
        2
    }
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(Writers)
    }
}

impl WorkloadRun for Writers {
    fn load(self: Arc<Self>, client: Client) -> ClientFuture {
        Box::pin(async move {
            let primary = &client.members.all[0].client_addr;
            let (mut sender, mut receiver) = connect(&client.host, primary).await;
            for op in 0..250 {
                pause_randomly(&client.host, "think", op, 30_000).await;
                client.record_invocation(op, "put", "key", op);
                sender.send(CLASS, zeros(0)).await.unwrap();
                receiver.recv().await.unwrap();
                client.record_return(op, OpOutcome::Ok, 0, 0);
            }
        })
    }

    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
}

/// Runs the service under an observer.
pub fn run_ledger(costs: &Costs) -> Outcome {
    let registry = leak(Registry {
        nodes: vec![define_node("ledger", "A log.", &[], &[], |_| Ok(()), run_node)],
        workloads: vec![define_workload("writers", "", |_: NoParams| Ok(Writers))],
        checks: checks::definitions(),
        ..Registry::default()
    });
    let directory = scratch_dir(&format!("ledger-{}", std::thread::current().name().unwrap()));
    let mut profile =
        std::fs::read_to_string(project_root().join("sim/profiles/ssd_lan.toml")).unwrap();
    for kind in ["parse", "reindex", "index", "scrub"] {
        profile += &format!(
            "[cost.{kind}.per_mb]\nvalue = '1s'\nabout = 'A.'\norigin = 'B.'\nfitted_on = []\n"
        );
    }
    std::fs::write(directory.join("hardware.toml"), profile).unwrap();
    let scenario = "title = 'A log'\nprofile = 'hardware.toml'\n[cluster]\nnode = 'ledger'\n\
                    hosts = 2\n[[workload]]\nkind = 'writers'\n[check]\nalways = []\n";
    let path = directory.join("ledger.toml");
    std::fs::write(&path, scenario).unwrap();
    let setting = |(name, value): (&&str, &u64)| match *name {
        "fsync_us" => ("profile.disk_sync".into(), format!("{value}us..{value}us")),
        "link_us" => ("profile.link_latency".into(), format!("{value}us..{value}us")),
        name => (format!("cluster.config.{name}"), value.to_string()),
    };
    let settings: Vec<(String, String)> = costs.iter().map(setting).collect();
    let scenario = Library::discover(registry).load(path.to_str().unwrap(), &settings);
    let scenario = Arc::new(scenario.unwrap_or_else(|error| panic!("{error:?}")));
    let observers = RunObservers { observer: Some(idle_observer()), reached_ns: None };
    run_seed(&scenario, registry, &Options::seed(1), Hooks::observed(observers)).unwrap()
}
