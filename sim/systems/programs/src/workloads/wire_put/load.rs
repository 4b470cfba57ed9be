//! The load of one built-in client. Each of its writers has one request in flight, so a server that
//! is cut off or paused collects several. A reader continues while they wait, because a deposed leader
//! can serve a stale read only in that time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{join, join_all};
use generic_workloads::common::mutex::lock;
use generic_workloads::common::timing::{sample_duration, stagger_start};
use host::{Mono, Rng};
use seed::workload::Client;

use super::client::{SendOutcome, WireClient};
use super::keys::KeyId;
use super::mix::Mix;
use super::script::{Script, Step};
use super::{WirePutLoad, value};
use crate::workloads::reporter::HistoryRecorder;

/// In a renewed load, a client waits long enough to tell a slow reply from none.
const RENEWED_LOAD_TIMEOUT: Duration = Duration::from_secs(11);
/// A writer that has moved to another host returns after this many writes, so that a host which has
/// once refused it gets requests again.
const WRITES_AWAY_MAX: u64 = 12;
/// In a gap of the load, a reader sends this many times as often.
const GAP_READ_SPEEDUP: u32 = 4;

/// Each kind of request has its own range of `count` operation ids.
#[derive(Clone, Copy)]
enum RequestKind {
    Write,
    Read,
    ReadElsewhere,
    ReaderRead,
}

/// One client's part of the load.
pub(super) struct ClientLoad<'a> {
    load: &'a WirePutLoad,
    client: &'a Client,
    mix: Mix,
    recorder: HistoryRecorder,
    started_at: Mono,
    active_writer_count: AtomicU64,
}

/// The connections of one writer or reader, by the host's index among the members.
struct Connections<'a> {
    owner: &'a ClientLoad<'a>,
    /// The index of the writer. The reader comes last.
    index: u64,
    open: BTreeMap<usize, WireClient>,
}

impl Connections<'_> {
    /// The client's own host, or with `spread` the one that is `offset` after it.
    fn to(&mut self, offset: usize) -> &mut WireClient {
        let ClientLoad { load, client, mix, recorder, .. } = self.owner;
        self.open.entry(offset).or_insert_with(|| {
            let params = &load.params;
            let host = params.host_after_home(client, offset);
            let mut connection = WireClient::new(client, recorder.clone(), params, host);
            connection.number = self.index * self.owner.host_count() as u64 + offset as u64;
            if client.is_load_renewed() {
                connection.timeout = params.within.max(RENEWED_LOAD_TIMEOUT);
            } else if params.swarm {
                connection = connection.with_adaptive_timeout(mix.timeout_min);
            }
            connection
        })
    }
}

impl<'a> ClientLoad<'a> {
    pub async fn run(load: &'a WirePutLoad, client: &'a Client) {
        let clock = client.host.clock();
        if !load.params.delay.is_zero() {
            clock.sleep(load.params.delay).await;
        }
        let mix = load.mix(client);
        // The errors of a renewed load count against the service, so it must not depend on a limit of
        // connections, unless the client takes that for a refusal.
        let is_limited = client.is_load_renewed() && !load.params.doubts_deletes;
        let mix = if is_limited { mix.with_one_connection() } else { mix.clone() };
        let own = ClientLoad {
            load,
            client,
            recorder: HistoryRecorder::start_run(client, false),
            started_at: clock.now(),
            active_writer_count: AtomicU64::new(mix.writers),
            mix,
        };
        stagger_start(client, Duration::from_millis(20)).await;
        let writers = (0..own.mix.writers).map(|writer| own.run_writer(writer));
        join(join_all(writers), own.run_reader()).await;
    }

    fn connections(&'a self, index: u64) -> Connections<'a> {
        Connections { owner: self, index, open: BTreeMap::new() }
    }

    fn elapsed(&self) -> Duration {
        self.client.host.clock().now().since(self.started_at)
    }

    fn id(&self, kind: RequestKind, op: u64) -> u64 {
        kind as u64 * self.load.params.count + op
    }

    /// The number of hosts that the load may use.
    fn host_count(&self) -> usize {
        if self.load.params.spread { self.client.members.all.len() } else { 1 }
    }

    async fn run_writer(&'a self, writer: u64) {
        let Self { load, client, .. } = *self;
        let params = &load.params;
        let mut connections = self.connections(writer);
        let mut script = Script::of_writer(writer);
        let soak_mix = self.mix.for_soak(params);
        let mut host = 0;
        let first_op = client.index + writer * params.clients;
        let ops = (first_op..params.count).step_by((params.clients * self.mix.writers) as usize);
        for (op, number) in ops.zip(1..) {
            if client.is_soaking() && writer > 0 {
                break;
            }
            load.pause_for_burst(client).await;
            let mut rng = client.host.rng("load", op);
            let mix = if client.is_soaking() { &soak_mix } else { &self.mix };
            let step = script.next(mix, self.elapsed(), &mut rng);
            if !client.skips_op(op) {
                let outcome = self.write(connections.to(host), op, &step).await;
                if outcome.is_success() {
                    self.read_elsewhere(&mut connections, host, op, step.key).await;
                } else if mix.moves_when_refused && outcome.had_no_effect() {
                    host = (host + 1) % self.host_count();
                }
                let id = self.id(RequestKind::Read, op);
                if params.doubts_deletes && params.keys > 0 && !outcome.is_success() {
                    // The next write would repair what a refusal has destroyed.
                    self.read(connections.to(host), id, &step.key.name(client)).await;
                } else if rng.chance(mix.reads.0) {
                    let key = self.sample_key(mix, &mut rng);
                    self.read(connections.to(host), id, &key).await;
                }
            }
            if number % WRITES_AWAY_MAX == 0 {
                host = 0;
            }
            client.think(mix.align_pause(step.pause, self.elapsed())).await;
        }
        self.active_writer_count.fetch_sub(1, Ordering::Relaxed);
    }

    fn now_ns(&self) -> u64 {
        self.client.host.virtual_time_ns().unwrap_or_default()
    }

    /// Ends the load if this was its last request, or if another host seems to be stuck.
    fn on_outcome(&self, host: &str, outcome: &SendOutcome) {
        let Self { load, client, .. } = *self;
        let mut suspects = lock(&load.suspects);
        if outcome.is_success() || outcome.is_redirect() || outcome.is_read_only() {
            suspects.on_answer(host);
        } else {
            suspects.on_failure(host, self.now_ns());
        }
        if self.mix.stuck_after.is_some() {
            suspects.excuse(self.now_ns(), |host| client.is_node_impaired(host));
        }
        if !outcome.is_success() {
            return;
        }
        let is_last = load.success_count.fetch_add(1, Ordering::Relaxed) + 1 == self.mix.ends_after;
        let is_stuck = self
            .mix
            .stuck_after
            .is_some_and(|patience| suspects.on_success(self.now_ns(), patience));
        if is_last || is_stuck {
            client.end_load_phase();
        }
    }

    async fn read(&self, connection: &mut WireClient, id: u64, key: &str) {
        let params = &self.load.params;
        // A replicated system must not serve what it can still lose. A single server seldom promises that.
        if params.swarm && !params.spread && lock(&self.load.recent_keys).may_be_unsynced(key) {
            return;
        }
        lock(&self.load.suspects).on_request(&connection.host, self.now_ns());
        let outcome = connection.get(id, key).await;
        self.on_outcome(&connection.host, &outcome);
    }

    async fn write(&self, connection: &mut WireClient, op: u64, step: &Step) -> SendOutcome {
        let Self { load, client, .. } = *self;
        let id = self.id(RequestKind::Write, op);
        let key = step.key.name(client);
        load.with_state(client, |state| {
            state.interrupted_keys.insert(key.clone());
            state.touched_keys.insert(step.key);
        });
        let sent_ns = self.now_ns();
        lock(&load.suspects).on_request(&connection.host, sent_ns);
        // A probe's first value is small, and so is the one after a failure. Otherwise a server that
        // fails for all large values would look like a mistake in the test.
        let is_served = load.with_state(client, |it| std::mem::replace(&mut it.is_served, true));
        let is_small = load.params.doubts_deletes && !is_served;
        let label = |size| {
            value::label(format!("op{op}-{}", client.host.name()), if is_small { 0 } else { size })
        };
        let outcome = match (step.value_size, step.key) {
            (None, _) => connection.delete(id, &key).await,
            (Some(_), KeyId::Incremented(_)) => connection.increment(id, &key).await,
            (Some(size), KeyId::Appended(_)) => connection.append(id, &key, &label(size)).await,
            (Some(size), _) => connection.put(id, &key, &label(size)).await,
        };
        self.on_outcome(&connection.host, &outcome);
        load.with_state(client, |state| {
            state.is_served &= outcome.is_success();
            if outcome.is_success() {
                let is_counter = matches!(step.key, KeyId::Incremented(_));
                let value =
                    step.value_size.map(|size| if is_counter { "1".into() } else { label(size) });
                state.last_write = Some((key.clone(), value));
            }
            if !matches!(outcome, SendOutcome::NoResponse) {
                state.interrupted_keys.remove(&key);
            }
        });
        if outcome.is_success() {
            lock(&load.recent_keys).add_acknowledged(key, sent_ns);
            lock(&load.rename_bursts).on_acknowledged_write();
        } else if !outcome.had_no_effect() {
            lock(&load.recent_keys).add_indeterminate(key, self.now_ns());
        }
        outcome
    }

    /// In some seeds, reads a write through another host as soon as it is acknowledged.
    async fn read_elsewhere(
        &self,
        connections: &mut Connections<'_>,
        host: usize,
        op: u64,
        key: KeyId,
    ) {
        let mut rng = self.client.host.rng("read elsewhere", op);
        let others = self.host_count() as u64 - 1;
        if others > 0 && !self.client.is_soaking() && rng.chance(self.mix.reads_elsewhere.0) {
            let other = (host + 1 + rng.below(others) as usize) % self.host_count();
            let id = self.id(RequestKind::ReadElsewhere, op);
            self.read(connections.to(other), id, &key.name(self.client)).await;
        }
    }

    /// A key that any client overwrites.
    fn sample_key(&self, mix: &Mix, rng: &mut Rng) -> String {
        let Self { load, client, .. } = *self;
        let owner = client.number - client.index + rng.below(load.params.clients);
        let own = KeyId::Own(rng.below(mix.keys.max(1)));
        mix.sample_shared_key(rng).map_or_else(|| own.name_for(owner), |key| key.name(client))
    }

    /// Reads the keys that have just been written, or perhaps written. It stays with its host, except
    /// in a gap of the load, where it compares all of them before the next write can repair one.
    async fn run_reader(&'a self) {
        let Self { load, client, .. } = *self;
        let Some(pause) = self.mix.reader_pause else { return };
        let mut connections = self.connections(self.mix.writers);
        let ops = (client.index..load.params.count).step_by(load.params.clients as usize);
        for (op, number) in ops.zip(0..) {
            let mut rng = client.host.rng("reader", op);
            let is_gap = self.mix.gap.contains(&self.elapsed());
            let speedup = if is_gap { GAP_READ_SPEEDUP } else { 1 };
            client.think(sample_duration(pause, &mut rng) / speedup).await;
            load.pause_for_burst(client).await;
            if client.is_soaking() || self.active_writer_count.load(Ordering::Relaxed) == 0 {
                return;
            }
            let key = lock(&load.recent_keys).sample(is_gap, &mut rng);
            let id = self.id(RequestKind::ReaderRead, op);
            if let Some(key) = key.filter(|_| !client.skips_op(id)) {
                let host = if is_gap { number % self.host_count() } else { 0 };
                self.read(connections.to(host), id, &key).await;
            }
        }
    }
}
