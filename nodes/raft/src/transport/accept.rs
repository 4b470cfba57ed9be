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

use host::{Chunks, Class, Conn, Host, Listener, Mutex, Receiver, Sender, Task, Thread};
use raft::eraftpb::MessageType;

use super::codec::{Envelope, Garbage, Sums, decode};
use super::{Purpose, read_hello};
use crate::apply::{SharedReplica, restoring};
use crate::config::{Config, SnapshotForm};
use crate::driver::Input;
use crate::event::RaftEvent;
use crate::mailbox::Mailbox;
use crate::snapshot::stream;

/// How long to wait for the hello on a new connection.
const HELLO_WITHIN: Duration = Duration::from_secs(5);
/// Pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// The shared state of the receiving side.
pub(crate) struct Accept {
    pub(crate) host: Host,
    pub(crate) thread: Thread,
    pub(crate) me: u64,
    pub(crate) cluster: u64,
    /// Ids of the peers that may send.
    pub(crate) peers: Vec<u64>,
    /// The ids of all groups, sorted.
    pub(crate) groups: Vec<u32>,
    /// Whether frame checksums are verified.
    pub(crate) sums: Sums,
    pub(crate) config: Config,
    pub(crate) replicas: BTreeMap<u32, SharedReplica>,
    pub(crate) inbox: Mailbox<Input>,
    /// The tasks of open connections by connection id. They are cancelled at shutdown.
    pub(crate) connections: Mutex<BTreeMap<u64, Task>>,
    /// Maps each peer id to the id of its current message connection.
    pub(crate) current: Mutex<BTreeMap<u64, u64>>,
}

impl Accept {
    /// Makes this the peer's current connection and closes the previous one. Returns `false` if the
    /// peer already has a newer connection.
    fn replaces(&self, from: u64, number: u64) -> bool {
        let mut current = self.current.lock();
        let before = current.get(&from).copied();
        if before.is_some_and(|before| before > number) {
            return false;
        }
        current.insert(from, number);
        drop(current);
        if let Some(task) = before.and_then(|before| self.connections.lock().remove(&before)) {
            task.cancel();
        }
        true
    }

    /// Reserves the memory that a peer's snapshot needs until it is restored.
    pub(crate) fn claim(&self, group: u32, index: u64, bytes: u64) -> io::Result<()> {
        if self.config.restore_form == SnapshotForm::Whole {
            let claim = restoring(&self.host, (group, index), bytes)?;
            self.replicas[&group].lock().piece = Some(claim);
        }
        Ok(())
    }

    /// Closes all connections.
    pub(crate) fn end(&self) {
        let tasks = std::mem::take(&mut *self.connections.lock());
        tasks.into_values().for_each(Task::cancel);
    }

    /// Whether a correct peer could send this message on a message connection.
    fn accepts(&self, from: u64, envelope: &Envelope) -> bool {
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
        expected && self.addressed(from, envelope)
    }

    /// Whether the message is from peer `from`, to this node, and for an existing group.
    pub(crate) fn addressed(&self, from: u64, envelope: &Envelope) -> bool {
        let message = &envelope.message;
        message.from == from
            && message.to == self.me
            && message.term > 0
            && self.groups.binary_search(&envelope.group).is_ok()
    }
}

/// Accepts connections until cancelled.
pub(crate) async fn run(accept: Arc<Accept>, listener: Listener) {
    let mut count = 0u64;
    loop {
        match listener.accept().await {
            Ok(conn) => {
                count += 1;
                let task = serve(accept.clone(), conn, count);
                let task = accept.thread.spawn("raft_receive", task);
                accept.connections.lock().insert(count, task);
            }
            Err(_) => accept.host.clock().sleep(ACCEPT_PAUSE).await,
        }
    }
}

async fn serve(accept: Arc<Accept>, conn: Conn, number: u64) {
    let (tx, mut rx) = conn.split();
    let first = accept.host.clock().within(HELLO_WITHIN, rx.recv()).await;
    let hello = match first {
        Some(Ok(Some(frame))) => read_hello(&frame, accept.cluster),
        _ => None,
    };
    match hello.filter(|(_, from)| accept.peers.contains(from)) {
        Some((Purpose::Snapshot, from)) => stream::receive(&accept, from, number, tx, rx).await,
        Some((_, from)) if !accept.replaces(from, number) => tx.abort(),
        Some((purpose, from)) => {
            receive(&accept, purpose, from, tx, rx).await;
            accept.current.lock().retain(|_, current| *current != number);
        }
        None => tx.abort(),
    }
    accept.connections.lock().remove(&number);
}

async fn receive(accept: &Accept, purpose: Purpose, from: u64, mut tx: Sender, mut rx: Receiver) {
    let mut turn = Vec::new();
    while let Ok(Some(frame)) = rx.recv().await {
        let limit = accept.config.body_limit.0;
        if limit > 0 && frame.len() > limit {
            let event = RaftEvent::BodyRefused { group: 0, from, bytes: frame.len() };
            accept.host.emit(event);
            tx.abort();
            return;
        }
        let (seq, frame) = match purpose {
            Purpose::Request if frame.len() > 8 => {
                (Some(frame.slice(0, 8)), frame.slice(8, frame.len() - 8))
            }
            _ => (None, frame),
        };
        if take(accept, from, &frame, &mut turn).is_err() {
            tx.abort();
            return;
        }
        if !accept.inbox.push_all(&mut turn) {
            return;
        }
        if let Some(seq) = seq
            && tx.send(Class("answer"), seq).await.is_err()
        {
            return;
        }
    }
}

/// Decodes a frame into `inputs`. If any message is invalid, discards them all.
fn take(accept: &Accept, from: u64, frame: &Chunks, turn: &mut Vec<Input>) -> Result<(), Garbage> {
    let mut honest = true;
    let outcome = decode(frame, accept.sums, |envelope| {
        honest &= accept.accepts(from, &envelope);
        turn.push(Input::Message(envelope));
    });
    let outcome = outcome.and(if honest { Ok(()) } else { Err(Garbage("not for this node")) });
    if outcome.is_err() {
        turn.clear();
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::codec::encode;
    use host::unit::Size;
    use raft::eraftpb::Message;
    use test_machine::{TestMachine, at_once};

    fn accept(host: &Host, body_limit: u64) -> Accept {
        Accept {
            host: host.clone(),
            thread: host.thread("raft"),
            me: 1,
            cluster: 7,
            peers: vec![2],
            groups: vec![1],
            sums: Sums::Compared,
            config: Config { body_limit: Size(body_limit), ..Config::default() },
            replicas: BTreeMap::new(),
            inbox: Mailbox::new(),
            connections: Mutex::default(),
            current: Mutex::default(),
        }
    }

    #[test]
    fn oversized_frame_closes_connection_without_being_decoded() {
        let mut message = Message { from: 2, to: 1, term: 1, ..Message::default() };
        message.set_msg_type(MessageType::MsgHeartbeat);
        let mut once = Some(Envelope { group: 1, message }).into_iter();
        let frame = encode(&mut once, |_| true).data;
        let len = frame.len();
        for (limit, taken) in [(0, 2), (len - 1, 0), (len, 2), (len + 1, 2)] {
            let machine = TestMachine::new();
            machine.receives(&[&frame, &frame]);
            let accept = accept(&machine.host(), limit);
            let net = machine.host().net();
            let addr = host::Addr("n2".to_string());
            let conn = at_once(net.dial(&addr, Duration::ZERO, host::Style::Stream));
            let (tx, rx) = conn.expect("completes without blocking").expect("connected").split();
            let ended = at_once(receive(&accept, Purpose::Stream, 2, tx, rx)).is_some();
            assert_eq!((ended, accept.inbox.take_now().len()), (taken == 0, taken), "{limit}");
            let said: &[&str] = if taken == 0 { &["body_refused", "aborted"] } else { &[] };
            assert_eq!(machine.words(), said);
        }
    }
}
