//! The receiving side. Accepts connections, trusts any hello from the same cluster, and passes
//! messages to the consensus loop one frame at a time.
//!
//! An invalid frame, or a message that no correct peer sends on such a connection, closes only that
//! connection. So does a frame larger than `body_limit`, like an HTTP server's body size limit; the
//! sender gets no error message and resends it. A peer that reconnects has abandoned its previous
//! connection, even if this side has not noticed, so the new connection closes the old one.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use host::{Conn, Host, IoClass, Listener, Mutex, Receiver, Sender, Task, Thread};
use raft::eraftpb::MessageType;

use super::codec::{ChecksumMode, GroupMessage, InvalidFrame, read_frame};
use super::{ConnectionPurpose, decode_hello};
use crate::apply::{SharedReplica, reserve_restore_memory};
use crate::config::{Config, SnapshotBuffering};
use crate::driver::DriverInput;
use crate::event::RaftEvent;
use crate::mailbox::Mailbox;
use crate::rope::RopeReader;
use crate::snapshot::stream;

/// How long to wait for the hello on a new connection.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed accept.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The shared state of the receiving side.
pub(crate) struct PeerAcceptor {
    pub(crate) host: Host,
    pub(crate) thread: Thread,
    pub(crate) me: u64,
    pub(crate) cluster_hash: u64,
    /// Ids of the peers that may send.
    pub(crate) peer_ids: Vec<u64>,
    /// The ids of all groups, sorted.
    pub(crate) group_ids: Vec<u32>,
    /// Whether frame checksums are verified.
    pub(crate) checksum_mode: ChecksumMode,
    pub(crate) config: Config,
    pub(crate) replica_states: BTreeMap<u32, SharedReplica>,
    pub(crate) driver_inbox: Mailbox<DriverInput>,
    /// The tasks of open connections by connection id. They are cancelled at shutdown.
    pub(crate) connection_tasks: Mutex<BTreeMap<u64, Task>>,
    /// Maps each peer id to the id of its current message connection.
    pub(crate) current_connection_ids: Mutex<BTreeMap<u64, u64>>,
}

impl PeerAcceptor {
    /// Makes this the peer's current connection and closes the previous one. Returns `false` if the
    /// peer already has a newer connection.
    fn set_current_connection(&self, from: u64, connection_id: u64) -> bool {
        let mut current = self.current_connection_ids.lock();
        let previous = current.get(&from).copied();
        if previous.is_some_and(|previous| previous > connection_id) {
            return false;
        }
        current.insert(from, connection_id);
        drop(current);
        if let Some(task) =
            previous.and_then(|previous| self.connection_tasks.lock().remove(&previous))
        {
            task.cancel();
        }
        true
    }

    /// Reserves the memory that a peer's snapshot needs until it is restored.
    pub(crate) fn reserve_restore_memory(
        &self,
        group: u32,
        index: u64,
        bytes: u64,
    ) -> io::Result<()> {
        if self.config.restore_form == SnapshotBuffering::Whole {
            let claim = reserve_restore_memory(&self.host, (group, index), bytes)?;
            self.replica_states[&group].lock().restore_memory = Some(claim);
        }
        Ok(())
    }

    /// Closes all connections.
    pub(crate) fn close_all(&self) {
        let tasks = std::mem::take(&mut *self.connection_tasks.lock());
        tasks.into_values().for_each(Task::cancel);
    }

    /// Whether a correct peer could send this message on a message connection.
    fn is_valid_peer_message(&self, from: u64, envelope: &GroupMessage) -> bool {
        use MessageType::*;
        let message = &envelope.message;
        let expected = matches!(
            message.get_msg_type(),
            MsgAppend
                | MsgAppendResponse
                | MsgRequestVote
                | MsgRequestVoteResponse
                | MsgHeartbeat
                | MsgHeartbeatResponse
                | MsgRequestPreVote
                | MsgRequestPreVoteResponse
                | MsgTimeoutNow
        );
        expected && self.is_correctly_addressed(from, envelope)
    }

    /// Whether the message is from peer `from`, to this node, and for an existing group.
    pub(crate) fn is_correctly_addressed(&self, from: u64, envelope: &GroupMessage) -> bool {
        let message = &envelope.message;
        message.from == from
            && message.to == self.me
            && message.term > 0
            && self.group_ids.binary_search(&envelope.group).is_ok()
    }
}

/// Accepts connections until cancelled.
pub(crate) async fn accept_loop(acceptor: Arc<PeerAcceptor>, listener: Listener) {
    let mut count = 0u64;
    loop {
        match listener.accept().await {
            Ok(conn) => {
                count += 1;
                let task = serve_connection(acceptor.clone(), conn, count);
                let task = acceptor.thread.spawn("raft_receive", task);
                acceptor.connection_tasks.lock().insert(count, task);
            }
            Err(_) => acceptor.host.clock().sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn serve_connection(acceptor: Arc<PeerAcceptor>, conn: Conn, connection_id: u64) {
    let (tx, mut rx) = conn.split();
    let first = acceptor.host.clock().timeout(HELLO_TIMEOUT, rx.recv()).await;
    let hello = match first {
        Some(Ok(Some(frame))) => decode_hello(&frame, acceptor.cluster_hash),
        _ => None,
    };
    match hello.filter(|(_, from)| acceptor.peer_ids.contains(from)) {
        Some((ConnectionPurpose::Snapshot, from)) => {
            stream::receive_snapshot(&acceptor, from, connection_id, tx, rx).await
        }
        Some((_, from)) if !acceptor.set_current_connection(from, connection_id) => tx.abort(),
        Some((purpose, from)) => {
            receive_messages(&acceptor, purpose, from, tx, rx).await;
            acceptor.current_connection_ids.lock().retain(|_, current| *current != connection_id);
        }
        None => tx.abort(),
    }
    acceptor.connection_tasks.lock().remove(&connection_id);
}

async fn receive_messages(
    acceptor: &PeerAcceptor,
    purpose: ConnectionPurpose,
    from: u64,
    mut tx: Sender,
    mut rx: Receiver,
) {
    let mut inputs = Vec::new();
    while let Ok(Some(frame)) = rx.recv().await {
        let limit = acceptor.config.body_limit.0;
        if limit > 0 && frame.len() > limit {
            let event = RaftEvent::BodyRefused { group: 0, from, bytes: frame.len() };
            acceptor.host.emit(event);
            tx.abort();
            return;
        }
        let mut reader = RopeReader::new(&frame);
        let seq = match purpose {
            ConnectionPurpose::RequestResponse => reader.take(8),
            _ => None,
        };
        if decode_peer_inputs(acceptor, from, reader, &mut inputs).is_err() {
            tx.abort();
            return;
        }
        if !acceptor.driver_inbox.push_all(&mut inputs) {
            return;
        }
        if let Some(seq) = seq
            && tx.send(IoClass("answer"), seq.into()).await.is_err()
        {
            return;
        }
    }
}

/// Decodes a frame into `inputs`. If any message is invalid, discards them all.
fn decode_peer_inputs(
    acceptor: &PeerAcceptor,
    from: u64,
    frame: RopeReader<'_>,
    inputs: &mut Vec<DriverInput>,
) -> Result<(), InvalidFrame> {
    let mut all_valid = true;
    let outcome = read_frame(frame, acceptor.checksum_mode, |envelope| {
        all_valid &= acceptor.is_valid_peer_message(from, &envelope);
        inputs.push(DriverInput::PeerMessage(envelope));
    });
    let outcome =
        outcome.and(if all_valid { Ok(()) } else { Err(InvalidFrame("not for this node")) });
    if outcome.is_err() {
        inputs.clear();
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::codec::encode_frame;
    use host::unit::Size;
    use raft::eraftpb::Message;
    use test_machine::{TestMachine, poll_once};

    fn test_acceptor(host: &Host, body_limit: u64) -> PeerAcceptor {
        PeerAcceptor {
            host: host.clone(),
            thread: host.thread("raft"),
            me: 1,
            cluster_hash: 7,
            peer_ids: vec![2],
            group_ids: vec![1],
            checksum_mode: ChecksumMode::Verify,
            config: Config { body_limit: Size(body_limit), ..Config::default() },
            replica_states: BTreeMap::new(),
            driver_inbox: Mailbox::new(),
            connection_tasks: Mutex::default(),
            current_connection_ids: Mutex::default(),
        }
    }

    #[test]
    fn oversized_frame_closes_connection_without_being_decoded() {
        let mut message = Message { from: 2, to: 1, term: 1, ..Message::default() };
        message.set_msg_type(MessageType::MsgHeartbeat);
        let mut once = Some(GroupMessage { group: 1, message }).into_iter();
        let frame = encode_frame(&mut once, |_| true).data;
        let len = frame.len();
        for (limit, taken) in [(0, 2), (len - 1, 0), (len, 2), (len + 1, 2)] {
            let machine = TestMachine::new();
            machine.queue_incoming(&[&frame, &frame]);
            let acceptor = test_acceptor(&machine.boot(), limit);
            let net = machine.boot().net();
            let addr = host::Addr("n2".to_string());
            let conn = poll_once(net.dial(&addr, Duration::ZERO, host::DeliveryMode::Stream));
            let (tx, rx) = conn.expect("completes without blocking").expect("connected").split();
            let ended =
                poll_once(receive_messages(&acceptor, ConnectionPurpose::MessageStream, 2, tx, rx))
                    .is_some();
            assert_eq!(
                (ended, acceptor.driver_inbox.try_recv_all().len()),
                (taken == 0, taken),
                "{limit}"
            );
            let expected_events: &[&str] =
                if taken == 0 { &["body_refused", "aborted"] } else { &[] };
            assert_eq!(machine.event_names(), expected_events);
        }
    }
}
