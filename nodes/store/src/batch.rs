//! Proposes client writes to Raft, either individually or in batches. The batching loop collects
//! queued writes up to a count and a size, and lingers briefly after the first one. It proposes
//! them, and starts the next batch once fewer than `batches_in_flight` are outstanding. All clients
//! of a batch get their replies together, when every command has an outcome. If the batch times
//! out, commands without an outcome are reported as unknown. They may still be applied, and their
//! sessions ensure that this happens only once.
//!
//! A node that is not the leader redirects clients before queueing their writes. The queue is
//! unbounded, because each connection's outstanding requests are limited. Not modelled: one log
//! entry per batch (each command is a separate entry, replicated with the others), ordering between
//! clients. Source: the batching in the report `confman_insights`: 50 commands, 4 MiB, 1 ms, one
//! batch in flight, 10 s.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Clock, Host, Mutex, Thread, Work};
use raft_driver::{Applied, ProposeError, Raft};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, Semaphore};

use crate::command::{Action, Command, Origin};
use crate::config::Own;
use crate::config::{self, Encoding};
use crate::connection::Outbox;
use crate::encoding::{Encoded, encode};
use crate::event::StoreEvent;
use crate::machine::SharedTable;
use crate::plants::Plants;
use crate::proposal::{GROUP, proposal_reply};
use crate::wire::Reply;

/// A client's write.
pub(crate) struct Write {
    pub(crate) outbox: Outbox,
    /// The request id, which the reply repeats.
    pub(crate) id: u64,
    pub(crate) origin: Origin,
    pub(crate) action: Action,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

/// The write path into the Raft log. Clones share its state.
#[derive(Clone)]
pub(crate) struct Proposer {
    host: Host,
    thread: Thread,
    raft: Raft,
    encoding: Encoding,
    table: SharedTable,
    /// Injected bug: acknowledge a batched command as soon as it is proposed.
    acked_early: bool,
    /// The number of peers to which the leader replicates each entry.
    peers: u64,
    /// The batching loop's queue, if writes are batched.
    queue: Option<UnboundedSender<Write>>,
}

/// The limits of the batching loop.
#[derive(Clone, Copy, Debug)]
struct BatchLimits {
    count: usize,
    bytes: u64,
    linger: Duration,
    in_flight: usize,
    timeout: Duration,
}

impl Proposer {
    /// Creates the write path. If writes are batched, also returns the batching loop, which the
    /// caller must spawn on `thread`.
    pub(crate) fn new(
        host: &Host,
        thread: &Thread,
        raft: &Raft,
        settings: &Own,
        (table, peers): (&SharedTable, u64),
    ) -> (Proposer, Option<impl Future<Output = ()> + Send + 'static>) {
        let host = host.clone();
        let thread = thread.clone();
        let raft = raft.clone();
        let encoding = settings.encoding;
        let table = table.clone();
        let acked_early = Plants::of(&host).batch_acked_before_applied;
        let queue = None;
        let mut proposer =
            Proposer { host, thread, raft, encoding, table, acked_early, peers, queue };
        if settings.writes == config::Writes::Direct {
            return (proposer, None);
        }
        let limits = BatchLimits {
            count: settings.batch_count as usize,
            bytes: settings.batch_bytes.0,
            linger: settings.batch_linger,
            in_flight: settings.batches_in_flight as usize,
            timeout: settings.replicate_timeout,
        };
        let (queue, receiver) = unbounded_channel();
        let batching = batch_loop(proposer.clone(), limits, receiver);
        proposer.queue = Some(queue);
        (proposer, Some(batching))
    }

    /// Starts a write; its reply will be pushed into its outbox.
    pub(crate) fn start(&self, me: u64, write: Write) {
        if let Some(queue) = &self.queue {
            let leader = self.raft.leader(GROUP);
            if leader != me {
                return write.outbox.push(write.id, Reply::Redirect { leader });
            }
            if let Err(unsent) = queue.send(write) {
                unsent.0.outbox.push(unsent.0.id, Reply::Busy);
            }
            return;
        }
        let Write { outbox, id, .. } = &write;
        let outbox = outbox.clone();
        let id = *id;
        let on_reply = move |reply| outbox.push(id, reply);
        if self.encoding == Encoding::Raw {
            return self.propose(write, on_reply);
        }
        let proposer = self.clone();
        drop(self.thread.spawn("store_encode", async move {
            proposer.charge_encoding(&write).await;
            proposer.propose(write, on_reply);
        }));
    }

    /// Charges the thread for the CPU time of encoding the value.
    async fn charge_encoding(&self, write: &Write) {
        if self.encoding != Encoding::Raw {
            let work = Work { kind: "command_encode", bytes: write.value.len() as u64 };
            self.thread.run(work, || ()).await;
        }
    }

    /// Accounts for the memory of the encoded command, and of one append message per peer.
    fn allocate_buffers(&self, body: u64) -> io::Result<()> {
        self.table.buffers.allocate("encoded command", body)?;
        (0..self.peers).try_for_each(|_| self.table.buffers.allocate("append", body))
    }

    fn propose(&self, write: Write, on_reply: impl FnOnce(Reply) + Send + 'static) {
        let Write { origin, action, key, value, .. } = write;
        let raw = value.len() as u64;
        let Encoded { format, body, body_crc, stored_crc: crc } = encode(self.encoding, value);
        if self.allocate_buffers(body.len() as u64).is_err() {
            return on_reply(Reply::Busy);
        }
        if self.encoding != Encoding::Raw {
            self.host.emit(StoreEvent::Encoded { raw, body: body.len() as u64 });
        }
        let command = Command::Write { origin, action, format, crc, key };
        let on_reply = move |done: Result<Applied, ProposeError>| on_reply(proposal_reply(done));
        self.raft.propose_with(GROUP, &command.encode(), body, body_crc, on_reply);
    }
}

/// Proposes batches of queued writes until the queue is closed.
async fn batch_loop(
    proposer: Proposer,
    limits: BatchLimits,
    mut receiver: UnboundedReceiver<Write>,
) {
    let slots = Arc::new(Semaphore::new(limits.in_flight));
    let mut left_over = None;
    loop {
        let Ok(slot) = slots.clone().acquire_owned().await else { return };
        let clock = proposer.host.clock();
        let Some(batch) = collect_batch(&clock, limits, &mut receiver, &mut left_over).await else {
            return;
        };
        let commands = batch.len() as u64;
        let bytes = batch.iter().map(|write| write.value.len() as u64).sum();
        proposer.host.emit(StoreEvent::Batched { commands, bytes });
        let pending = Arc::new(Batch::new(&batch));
        let until = clock.now() + limits.timeout;
        for (at, write) in batch.into_iter().enumerate() {
            proposer.charge_encoding(&write).await;
            let handle = pending.clone();
            if proposer.acked_early {
                let version = proposer.table.lock().index + 1 + at as u64;
                handle.record_reply(at, Reply::Done { version });
                proposer.propose(write, drop);
            } else {
                proposer.propose(write, move |reply| handle.record_reply(at, reply));
            }
        }
        let host = proposer.host.clone();
        drop(proposer.thread.spawn("store_batch", async move {
            let clock = host.clock();
            let completed = clock.within(until.since(clock.now()), pending.completed.notified());
            let in_time = completed.await.is_some();
            let unknown = pending.finish();
            if !in_time {
                host.emit(StoreEvent::BatchGivenUp { commands: unknown });
            }
            drop(slot);
        }));
    }
}

/// Collects the next batch, or returns `None` if the queue is closed. A write that does not fit is
/// put in `undrained_values` for the following batch.
async fn collect_batch(
    clock: &Clock,
    limits: BatchLimits,
    receiver: &mut UnboundedReceiver<Write>,
    left_over: &mut Option<Write>,
) -> Option<Vec<Write>> {
    let first = match left_over.take() {
        Some(first) => first,
        None => receiver.recv().await?,
    };
    let until = clock.now() + limits.linger;
    let mut bytes = first.value.len() as u64;
    let mut batch = vec![first];
    while batch.len() < limits.count && bytes < limits.bytes {
        let next = match receiver.try_recv() {
            Ok(next) => Some(next),
            Err(_) => clock.within(until.since(clock.now()), receiver.recv()).await.flatten(),
        };
        let Some(next) = next else { break };
        bytes += next.value.len() as u64;
        if bytes > limits.bytes {
            *left_over = Some(next);
            break;
        }
        batch.push(next);
    }
    Some(batch)
}

/// A batch that has been proposed and awaits its outcomes.
struct Batch {
    replies: Mutex<Replies>,
    completed: Notify,
}

struct Replies {
    /// Each command's outbox, request id and, once known, reply.
    all: Vec<(Outbox, u64, Option<Reply>)>,
    pending: usize,
}

impl Batch {
    fn new(proposer: &[Write]) -> Batch {
        let all: Vec<_> = proposer.iter().map(|w| (w.outbox.clone(), w.id, None)).collect();
        let open = all.len();
        Batch { replies: Mutex::new(Replies { all, pending: open }), completed: Notify::new() }
    }

    /// Records the reply for the command at index `at`. Does nothing after `finish`.
    fn record_reply(&self, at: usize, reply: Reply) {
        let mut replies = self.replies.lock();
        let Some((.., outcome)) = replies.all.get_mut(at) else { return };
        *outcome = Some(reply);
        replies.pending -= 1;
        if replies.pending == 0 {
            self.completed.notify_one();
        }
    }

    /// Replies to all clients. Returns the number of commands whose outcome is unknown.
    fn finish(&self) -> u64 {
        let all = std::mem::take(&mut self.replies.lock().all);
        let mut unknown = 0;
        for (outbox, id, reply) in all {
            unknown += u64::from(reply.is_none());
            outbox.push(id, reply.unwrap_or(Reply::OutcomeUnknown));
        }
        unknown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(id: u64, len: usize) -> Write {
        let origin = Origin { session: 1, sequence: id, client: 1, op: id };
        let value = Bytes::from(vec![0; len]);
        let outbox = Outbox::default();
        let action = Action::Put;
        Write { outbox, id, origin, action, key: Bytes::new(), value }
    }

    #[test]
    fn batch_completes_when_every_command_has_an_outcome() {
        let batch = Batch::new(&[write(1, 1), write(2, 1)]);
        batch.record_reply(1, Reply::Done { version: 7 });
        assert_eq!(batch.replies.lock().pending, 1);
        batch.record_reply(0, Reply::Busy);
        assert_eq!(batch.replies.lock().pending, 0);
        assert_eq!(batch.finish(), 0);
        batch.record_reply(0, Reply::Busy);
        assert_eq!(batch.finish(), 0, "a late reply is ignored");
    }

    #[test]
    fn commands_without_an_outcome_at_the_timeout_are_unknown() {
        let proposer = [write(1, 1), write(2, 1), write(3, 1)];
        let batch = Batch::new(&proposer);
        batch.record_reply(1, Reply::Done { version: 7 });
        assert_eq!(batch.finish(), 2);
        let replies = proposer.each_ref().map(|w| w.outbox.take_replies());
        let done = vec![(2, Reply::Done { version: 7 })];
        assert_eq!(
            replies,
            [vec![(1, Reply::OutcomeUnknown)], done, vec![(3, Reply::OutcomeUnknown)]]
        );
    }
}
