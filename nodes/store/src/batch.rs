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

use bytes::Bytes;
use host::{Clock, Host, Mutex, Thread, Work};
use raft_driver::{Applied, ProposeError, Raft};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{Notify, Semaphore};

use crate::command::{CommandOrigin, LogEntryCommand, WriteAction};
use crate::config::StoreSettings;
use crate::config::{self, ValueEncoding};
use crate::connection::Outbox;
use crate::encoding::{EncodedValue, encode_value};
use crate::event::StoreEvent;
use crate::machine::SharedTable;
use crate::plants::InjectedBugs;
use crate::proposal::{RAFT_GROUP, proposal_reply};
use crate::wire::Reply;

/// A client's write.
pub(crate) struct ClientWrite {
    pub(crate) outbox: Outbox,
    /// The request id, which the reply repeats.
    pub(crate) request_id: u64,
    pub(crate) origin: CommandOrigin,
    pub(crate) action: WriteAction,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

/// The write path into the Raft log. Clones share its state.
#[derive(Clone)]
pub(crate) struct WriteProposer {
    host: Host,
    thread: Thread,
    raft: Raft,
    encoding: ValueEncoding,
    table: SharedTable,
    /// Injected bug: acknowledge a batched command as soon as it is proposed.
    acks_before_apply: bool,
    /// The number of peers to which the leader replicates each entry.
    peer_count: u64,
    /// The batching loop's queue, if writes are batched.
    batch_queue: Option<UnboundedSender<ClientWrite>>,
}

impl WriteProposer {
    /// Creates the write path. If writes are batched, also returns the batching loop, which the
    /// caller must spawn on `thread`.
    pub(crate) fn new(
        host: &Host,
        thread: &Thread,
        raft: &Raft,
        settings: &StoreSettings,
        (table, peer_count): (&SharedTable, u64),
    ) -> (WriteProposer, Option<impl Future<Output = ()> + Send + 'static>) {
        let mut proposer = WriteProposer {
            host: host.clone(),
            thread: thread.clone(),
            raft: raft.clone(),
            encoding: settings.encoding,
            table: table.clone(),
            acks_before_apply: InjectedBugs::of(host).batch_acked_before_applied,
            peer_count,
            batch_queue: None,
        };
        if settings.writes == config::ProposalMode::Direct {
            return (proposer, None);
        }
        let (queue, receiver) = unbounded_channel();
        let batching = batch_loop(proposer.clone(), settings.clone(), receiver);
        proposer.batch_queue = Some(queue);
        (proposer, Some(batching))
    }

    /// Starts a write; its reply will be pushed into its outbox.
    pub(crate) fn start_write(&self, me: u64, write: ClientWrite) {
        if let Some(queue) = &self.batch_queue {
            let leader = self.raft.leader(RAFT_GROUP);
            if leader != me {
                return write.outbox.push(write.request_id, Reply::Redirect { leader });
            }
            if let Err(unsent) = queue.send(write) {
                unsent.0.outbox.push(unsent.0.request_id, Reply::Busy);
            }
            return;
        }
        let ClientWrite { outbox, request_id, .. } = &write;
        let outbox = outbox.clone();
        let id = *request_id;
        let on_reply = move |reply| outbox.push(id, reply);
        if self.encoding == ValueEncoding::Raw {
            return self.propose(write, on_reply);
        }
        let proposer = self.clone();
        drop(self.thread.spawn("store_encode", async move {
            proposer.charge_encoding_cpu(&write).await;
            proposer.propose(write, on_reply);
        }));
    }

    /// Charges the thread for the CPU time of encoding the value.
    async fn charge_encoding_cpu(&self, write: &ClientWrite) {
        if self.encoding != ValueEncoding::Raw {
            let work = Work { kind: "command_encode", bytes: write.value.len() as u64 };
            self.thread.run_job(work, || ()).await;
        }
    }

    /// Accounts for the memory of the encoded command, and of one append message per peer.
    fn charge_buffer_memory(&self, body: u64) -> io::Result<()> {
        self.table.buffer_memory.account_temp_buffer("encoded command", body)?;
        (0..self.peer_count)
            .try_for_each(|_| self.table.buffer_memory.account_temp_buffer("append", body))
    }

    fn propose(&self, write: ClientWrite, on_reply: impl FnOnce(Reply) + Send + 'static) {
        let ClientWrite { origin, action, key, value, .. } = write;
        let raw = value.len() as u64;
        let EncodedValue { format, body, body_crc, stored_crc } =
            encode_value(self.encoding, value);
        if self.charge_buffer_memory(body.len() as u64).is_err() {
            return on_reply(Reply::Busy);
        }
        if self.encoding != ValueEncoding::Raw {
            self.host.emit(StoreEvent::Encoded { raw, body: body.len() as u64 });
        }
        let command =
            LogEntryCommand::Write { origin, action, body_format: format, stored_crc, key };
        let on_reply = move |done: Result<Applied, ProposeError>| on_reply(proposal_reply(done));
        self.raft.propose_with_callback(RAFT_GROUP, &command.encode(), body, body_crc, on_reply);
    }
}

/// Proposes batches of queued writes until the queue is closed.
async fn batch_loop(
    proposer: WriteProposer,
    settings: StoreSettings,
    mut receiver: UnboundedReceiver<ClientWrite>,
) {
    let slots = Arc::new(Semaphore::new(settings.batches_in_flight as usize));
    let mut left_over = None;
    loop {
        let Ok(slot) = slots.clone().acquire_owned().await else { return };
        let clock = proposer.host.clock();
        let Some(batch) = collect_batch(&clock, &settings, &mut receiver, &mut left_over).await
        else {
            return;
        };
        let commands = batch.len() as u64;
        let bytes = batch.iter().map(|write| write.value.len() as u64).sum();
        proposer.host.emit(StoreEvent::Batched { commands, bytes });
        let pending = Arc::new(InFlightBatch::new(&batch));
        let until = clock.now() + settings.replicate_timeout;
        for (at, write) in batch.into_iter().enumerate() {
            proposer.charge_encoding_cpu(&write).await;
            let handle = pending.clone();
            if proposer.acks_before_apply {
                let version = proposer.table.lock().applied_index + 1 + at as u64;
                handle.record_reply(at, Reply::Done { version });
                proposer.propose(write, drop);
            } else {
                proposer.propose(write, move |reply| handle.record_reply(at, reply));
            }
        }
        let host = proposer.host.clone();
        drop(proposer.thread.spawn("store_batch", async move {
            let clock = host.clock();
            let completed =
                clock.timeout(until.since(clock.now()), pending.completion_notify.notified());
            let in_time = completed.await.is_some();
            let unknown = pending.send_replies();
            if !in_time {
                host.emit(StoreEvent::BatchGivenUp { commands: unknown });
            }
            drop(slot);
        }));
    }
}

/// Collects the next batch, or returns `None` if the queue is closed. A write that does not fit is
/// put in `left_over` for the following batch.
async fn collect_batch(
    clock: &Clock,
    settings: &StoreSettings,
    receiver: &mut UnboundedReceiver<ClientWrite>,
    left_over: &mut Option<ClientWrite>,
) -> Option<Vec<ClientWrite>> {
    let first = match left_over.take() {
        Some(first) => first,
        None => receiver.recv().await?,
    };
    let until = clock.now() + settings.batch_linger;
    let mut bytes = first.value.len() as u64;
    let mut batch = vec![first];
    while batch.len() < settings.batch_count as usize && bytes < settings.batch_bytes.0 {
        let next = match receiver.try_recv() {
            Ok(next) => Some(next),
            Err(_) => clock.timeout(until.since(clock.now()), receiver.recv()).await.flatten(),
        };
        let Some(next) = next else { break };
        bytes += next.value.len() as u64;
        if bytes > settings.batch_bytes.0 {
            *left_over = Some(next);
            break;
        }
        batch.push(next);
    }
    Some(batch)
}

/// A batch that has been proposed and awaits its outcomes.
struct InFlightBatch {
    replies: Mutex<BatchReplies>,
    completion_notify: Notify,
}

struct BatchReplies {
    /// Each command's outbox, request id and, once known, reply.
    per_command: Vec<(Outbox, u64, Option<Reply>)>,
    pending_count: usize,
}

impl InFlightBatch {
    fn new(writes: &[ClientWrite]) -> InFlightBatch {
        let per_command: Vec<_> =
            writes.iter().map(|w| (w.outbox.clone(), w.request_id, None)).collect();
        let open = per_command.len();
        InFlightBatch {
            replies: Mutex::new(BatchReplies { per_command, pending_count: open }),
            completion_notify: Notify::new(),
        }
    }

    /// Records the reply for the command at index `at`. Does nothing after `send_replies`.
    fn record_reply(&self, at: usize, reply: Reply) {
        let mut replies = self.replies.lock();
        let Some((.., outcome)) = replies.per_command.get_mut(at) else { return };
        *outcome = Some(reply);
        replies.pending_count -= 1;
        if replies.pending_count == 0 {
            self.completion_notify.notify_one();
        }
    }

    /// Replies to all clients. Returns the number of commands whose outcome is unknown.
    fn send_replies(&self) -> u64 {
        let all = std::mem::take(&mut self.replies.lock().per_command);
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

    fn test_write(request_id: u64, len: usize) -> ClientWrite {
        let origin =
            CommandOrigin { session_id: 1, sequence: request_id, client_id: 1, op_id: request_id };
        let value = Bytes::from(vec![0; len]);
        let outbox = Outbox::default();
        let action = WriteAction::Put;
        ClientWrite { outbox, request_id, origin, action, key: Bytes::new(), value }
    }

    #[test]
    fn batch_completes_when_every_command_has_an_outcome() {
        let batch = InFlightBatch::new(&[test_write(1, 1), test_write(2, 1)]);
        batch.record_reply(1, Reply::Done { version: 7 });
        assert_eq!(batch.replies.lock().pending_count, 1);
        batch.record_reply(0, Reply::Busy);
        assert_eq!(batch.replies.lock().pending_count, 0);
        assert_eq!(batch.send_replies(), 0);
        batch.record_reply(0, Reply::Busy);
        assert_eq!(batch.send_replies(), 0, "a late reply is ignored");
    }

    #[test]
    fn commands_without_an_outcome_at_the_timeout_are_unknown() {
        let writes = [test_write(1, 1), test_write(2, 1), test_write(3, 1)];
        let batch = InFlightBatch::new(&writes);
        batch.record_reply(1, Reply::Done { version: 7 });
        assert_eq!(batch.send_replies(), 2);
        let replies = writes.each_ref().map(|w| w.outbox.take_replies());
        let done = vec![(2, Reply::Done { version: 7 })];
        assert_eq!(
            replies,
            [vec![(1, Reply::OutcomeUnknown)], done, vec![(3, Reply::OutcomeUnknown)]]
        );
    }
}
