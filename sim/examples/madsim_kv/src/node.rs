//! One shard. A task per connection sends requests to a single writer task, which collects them for
//! a few milliseconds, appends the puts to the log and fsyncs once. A `watch` channel announces how
//! much of the log is durable, and a reply waits for it.
//!
//! Not handled: torn sectors, disk errors, and compaction of the log.

use std::collections::BTreeMap;
use std::io;

use host::{Conn, File, Host, InjectedBug, IoClass, Members, OpenMode};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Duration, sleep};

use crate::message::VersionedValue;

/// The bugs that `--plant` can inject.
pub const INJECTED_BUGS: &[(&str, &str)] =
    &[("ack_before_fsync", "a put is acknowledged before its fsync")];

/// How long the writer waits for more requests after the first.
const GROUP_COMMIT_LINGER: Duration = Duration::from_millis(2);
const LOG_IO_CLASS: IoClass = IoClass("log");

/// A request, and the channel on which the writer returns the key's record.
type WriterRequest = (VersionedValue, oneshot::Sender<VersionedValue>);

/// Runs a shard. It is called at boot, and again after every crash.
pub async fn run_shard_node(host: Host, members: Members) -> io::Result<()> {
    let (log, table) = recover_log(&host).await?;
    let (jobs, queue) = mpsc::channel(64);
    let (durable, progress) = watch::channel(highest_version(&table));
    let ack_early = host.is_bug_enabled(InjectedBug("ack_before_fsync"));
    let mut writer = tokio::spawn(run_group_commit(log, table, queue, durable, ack_early));

    let me = members.get(members.me).expect("a node is a member");
    let listener = host.net().listen(&me.client_addr).await?;
    loop {
        tokio::select! {
            conn = listener.accept() => drop(tokio::spawn(serve_connection(conn?, jobs.clone(), progress.clone()))),
            result = &mut writer => return result?,
            () = host.stopping() => return Ok(()),
        }
    }
}

/// Opens the log and replays it.
async fn recover_log(host: &Host) -> io::Result<(File, BTreeMap<u64, VersionedValue>)> {
    let log = host.disk().open("log", OpenMode::CreateIfMissing).await?;
    host.disk().sync_dir().await?;
    let contents = log.read_at(0, log.len().await?).await?;
    log.make_durable(LOG_IO_CLASS, 0, &contents).await?;
    let bytes = contents.to_bytes();
    let records = bytes.chunks(VersionedValue::ENCODED_LEN).filter_map(VersionedValue::decode);
    Ok((log, records.map(|record| (record.key, record)).collect()))
}

fn highest_version(table: &BTreeMap<u64, VersionedValue>) -> u64 {
    table.values().map(|record| record.version).max().unwrap_or(0)
}

/// Serves the requests on one connection until it closes.
async fn serve_connection(
    conn: Conn,
    jobs: mpsc::Sender<WriterRequest>,
    mut durable: watch::Receiver<u64>,
) -> Option<()> {
    let (mut tx, mut rx) = conn.split();
    loop {
        let request = VersionedValue::decode(&rx.recv().await.ok()??.to_bytes())?;
        let (reply, record) = oneshot::channel();
        jobs.send((request, reply)).await.ok()?;
        let record = record.await.ok()?;
        durable.wait_for(|version| *version >= record.version).await.ok()?;
        tx.send(IoClass("reply"), record.encode().into()).await.ok()?;
    }
}

/// Runs the group commit loop.
async fn run_group_commit(
    log: File,
    mut table: BTreeMap<u64, VersionedValue>,
    mut queue: mpsc::Receiver<WriterRequest>,
    durable: watch::Sender<u64>,
    ack_early: bool,
) -> io::Result<()> {
    let mut version = highest_version(&table);
    while let Some(first) = queue.recv().await {
        sleep(GROUP_COMMIT_LINGER).await;
        let others = std::iter::from_fn(|| queue.try_recv().ok());
        let mut batch = Vec::new();
        for (request, reply) in std::iter::once(first).chain(others) {
            if request.value != 0 {
                version += 1;
                let record = VersionedValue { version, ..request };
                table.insert(record.key, record);
                batch.extend(record.encode());
            }
            // The connection may have closed.
            let _ = reply.send(table.get(&request.key).copied().unwrap_or_default());
        }
        if batch.is_empty() {
            continue;
        }
        log.append(LOG_IO_CLASS, batch.into()).await?;
        if ack_early {
            durable.send_replace(version);
        }
        log.sync(LOG_IO_CLASS).await?;
        durable.send_replace(version);
    }
    Ok(())
}
