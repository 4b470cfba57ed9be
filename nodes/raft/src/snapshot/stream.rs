//! Snapshot transfer, on a connection separate from Raft's messages. The sender sends an
//! announcement (the message without its data, plus the file length), then the file in frames of at
//! most 1 MB. The receiver responds once the file is durable, and only then passes the snapshot to
//! Raft. A receiver that restores in one piece needs enough memory; otherwise it discards the
//! snapshot, which is then resent.
//!
//! The receiver verifies the data while writing it. Once the file has its final name it replaces
//! the log, so a bad file would make every restart fail. An intact snapshot in an unknown format
//! stops the node, because it would otherwise be resent forever.

use std::io;
use std::time::Duration;

use host::tcp::{Keepalive, TcpSetting};
use host::{Addr, Chunks, DeliveryMode, Host, IoClass, OpenMode, Receiver, Sender, is_disk_full};
use raft::eraftpb::{Message, MessageType};

use super::file::{MAX_SNAPSHOT_BYTES, SnapshotStreamVerifier, snapshot_path};
use super::read::snapshot_chain_indices;
use crate::audit::RaftAudit;
use crate::driver::DriverInput;
use crate::format::{UNKNOWN_FORMAT_MESSAGE, unknown_format_error};
use crate::log::decode_snapshot_position;
use crate::mailbox::Mailbox;
use crate::transport::accept::PeerAcceptor;
use crate::transport::codec::{decode_snapshot_announcement, encode_snapshot_announcement};
use crate::transport::{ConnectionPurpose, encode_hello};

const SNAPSHOT_IO_CLASS: IoClass = IoClass("snapshot");
const SEND_CHUNK_BYTES: u64 = 1_000_000;
const SNAPSHOT_DONE_REPLY: &[u8] = b"done";
/// How long a receiver that is out of space delays its rejection, and so the sender's retry.
const NO_SPACE_REJECT_DELAY: Duration = Duration::from_secs(1);
/// The time between keepalive probes, which is the shortest that Linux allows.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// The most that Linux allows, so that `snapshot_stall` decides about a silent receiver.
const KEEPALIVE_PROBES: u32 = 127;

/// An outgoing snapshot transfer.
pub(crate) struct OutgoingSnapshot {
    pub(crate) host: Host,
    pub(crate) peer_addr: Addr,
    pub(crate) me: u64,
    pub(crate) cluster_hash: u64,
    pub(crate) connect_timeout: Duration,
    pub(crate) stall_timeout: Duration,
    /// Whether the snapshot may be based on others. If so, the entire chain is sent as one file.
    pub(crate) may_have_deltas: bool,
    pub(crate) group: u32,
    pub(crate) message: Message,
    pub(crate) driver_inbox: Mailbox<DriverInput>,
}

impl OutgoingSnapshot {
    /// Sends the snapshot and reports the result to the consensus loop.
    pub(crate) async fn run(mut self) {
        let group = self.group;
        let to = self.message.to;
        let index = self.message.get_snapshot().get_metadata().index;
        let succeeded = self.send_snapshot(index).await.is_ok();
        let _ = self.driver_inbox.push(DriverInput::SnapshotSent { group, to, index, succeeded });
    }

    async fn send_snapshot(&mut self, index: u64) -> io::Result<()> {
        let disk = self.host.disk();
        let chain = match self.may_have_deltas {
            true => snapshot_chain_indices(&disk, self.group, index).await?,
            false => vec![index],
        };
        let mut files = Vec::new();
        let mut len = 0;
        for index in chain {
            let file = disk.open(&snapshot_path(self.group, index), OpenMode::Existing).await?;
            let bytes = file.len().await?;
            files.push((file, bytes));
            len += bytes;
        }
        let net = self.host.net();
        let conn = net.dial(&self.peer_addr, self.connect_timeout, DeliveryMode::Stream).await?;
        // A receiver that loses power sends no reset, and Raft sends it no entries until this
        // transfer ends. Once it has rebooted, it answers a probe with a reset. The loss of the
        // message link is no such sign: a large transfer can itself make that link time out.
        let keepalive = Keepalive::new(KEEPALIVE_INTERVAL, KEEPALIVE_INTERVAL, KEEPALIVE_PROBES);
        conn.tcp_socket().set(TcpSetting::Keepalive(Some(keepalive)));
        let (mut tx, mut rx) = conn.split();
        let clock = self.host.clock();
        tx.send(
            SNAPSHOT_IO_CLASS,
            encode_hello(ConnectionPurpose::Snapshot, self.me, self.cluster_hash),
        )
        .await?;
        let message = std::mem::take(&mut self.message);
        tx.send(SNAPSHOT_IO_CLASS, encode_snapshot_announcement(self.group, message, len)).await?;
        for (file, len) in files {
            let mut at = 0;
            while at < len {
                let piece = file.read_at(at, SEND_CHUNK_BYTES.min(len - at)).await?;
                if piece.is_empty() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                at += piece.len();
                let sent =
                    clock.timeout(self.stall_timeout, tx.send(SNAPSHOT_IO_CLASS, piece)).await;
                sent.ok_or(io::ErrorKind::TimedOut)??;
            }
        }
        let response =
            clock.timeout(self.stall_timeout, rx.recv()).await.ok_or(io::ErrorKind::TimedOut)??;
        match response {
            Some(response) if response.to_bytes()[..] == *SNAPSHOT_DONE_REPLY => Ok(()),
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}

/// Receives one snapshot. On failure, closes the connection and removes the temporary file. If disk
/// space or memory ran out, waits before closing, because the sender retries immediately.
pub(crate) async fn receive_snapshot(
    accept: &PeerAcceptor,
    from: u64,
    connection_id: u64,
    mut tx: Sender,
    mut rx: Receiver,
) {
    let mut tmp = None;
    match store_incoming_snapshot(accept, from, connection_id, &mut rx, &mut tmp).await {
        Ok(message) => {
            if accept.driver_inbox.push(message).is_ok() {
                let _ =
                    tx.send(SNAPSHOT_IO_CLASS, Chunks::from(SNAPSHOT_DONE_REPLY.to_vec())).await;
            }
        }
        Err(error) => {
            if let Some(tmp) = tmp {
                let _ = accept.host.disk().remove(&tmp).await;
            }
            if error.kind() == io::ErrorKind::Unsupported {
                let _ = accept.driver_inbox.push(DriverInput::FatalError(error));
            } else if is_disk_full(&error) || error.kind() == io::ErrorKind::OutOfMemory {
                let pause = NO_SPACE_REJECT_DELAY.min(accept.config.snapshot_stall / 2);
                accept.host.clock().sleep(pause).await;
            }
            tx.abort();
        }
    }
}

async fn store_incoming_snapshot(
    accept: &PeerAcceptor,
    from: u64,
    connection_id: u64,
    rx: &mut Receiver,
    tmp: &mut Option<String>,
) -> io::Result<DriverInput> {
    let invalid = |why: &'static str| io::Error::new(io::ErrorKind::InvalidData, why);
    let clock = accept.host.clock();
    let stall = accept.config.snapshot_stall;
    let announced = require_frame(clock.timeout(stall, rx.recv()).await)?;
    let (envelope, len) = decode_snapshot_announcement(&announced)
        .ok_or(invalid("missing or invalid snapshot announcement"))?;
    let is_snapshot = envelope.message.get_msg_type() == MessageType::MsgSnapshot;
    let position = decode_snapshot_position(envelope.message.get_snapshot());
    let Some(position) =
        position.filter(|_| is_snapshot && accept.is_correctly_addressed(from, &envelope))
    else {
        return Err(invalid("not a snapshot for this node"));
    };
    let disk = accept.host.disk();
    if len > MAX_SNAPSHOT_BYTES {
        return Err(invalid("the snapshot exceeds the maximum size"));
    }
    if len > disk.free_bytes().await? {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let conf = envelope.message.get_snapshot().get_metadata().get_conf_state();
    let mut verifier = SnapshotStreamVerifier::new(envelope.group, position, conf, len);
    let target = snapshot_path(envelope.group, position.index);
    let name = tmp.insert(format!("{target}.{connection_id}.recv")).clone();
    let file = disk.open(&name, OpenMode::Fresh).await?;
    let mut received = 0;
    while received < len {
        let piece = require_frame(clock.timeout(stall, rx.recv()).await)?;
        received += piece.len();
        if received > len {
            return Err(invalid("received more bytes than announced"));
        }
        verifier.push(&piece).map_err(|why| match why {
            UNKNOWN_FORMAT_MESSAGE => unknown_format_error(format!("the snapshot sent by n{from}")),
            why => invalid(why),
        })?;
        file.append(SNAPSHOT_IO_CLASS, piece).await?;
    }
    verifier.finish().map_err(invalid)?;
    accept.reserve_restore_memory(envelope.group, position.index, len)?;
    file.sync(SNAPSHOT_IO_CLASS).await?;
    accept.host.emit(RaftAudit::SnapshotNamed { path: target.clone(), base: None });
    disk.rename(&name, &target).await?;
    disk.sync_dir().await?;
    Ok(DriverInput::PeerMessage(envelope))
}

fn require_frame(frame: Option<io::Result<Option<Chunks>>>) -> io::Result<Chunks> {
    frame.ok_or(io::ErrorKind::TimedOut)??.ok_or(io::ErrorKind::UnexpectedEof.into())
}
