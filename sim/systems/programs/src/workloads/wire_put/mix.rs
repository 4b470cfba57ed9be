//! The load of one seed. With `swarm`, each seed picks a [`Mix`] that all its clients share, because a
//! feature that is always present hides the bugs that need its absence. Source: Groce and others,
//! "Swarm Testing", ISSTA 2012.

use std::ops::Range;
use std::time::Duration;

use host::Rng;
use host::unit::{DurationRange, Ratio, nanos};

use super::keys::KeyId;
use super::{CreateCommand, WirePutParams};

/// The `within` for which the shortest timeouts are given. A longer one stretches them.
const USUAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The share of a cluster's seeds whose load is a flood, and how much faster than `think` that is.
const FLOOD_CHANCE: Ratio = Ratio(400_000);
const FLOOD_SPEEDUP: u32 = 3;
/// The number of keys that all clients write, unless a seed picks it.
const SHARED_KEYS_MAX: u64 = 4;
/// The time between two writes of all clients, which spreads the operations of a soak over 2 min.
const SOAK_WRITE_INTERVAL: Duration = Duration::from_millis(130);

/// How a value's size is chosen, up to [`Mix::value_size`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sizes {
    Equal,
    Uniform,
    /// Each doubling is equally likely.
    LogUniform,
}

/// The load of one seed.
#[derive(Clone, Debug)]
pub(super) struct Mix {
    /// The number of keys that a client overwrites.
    pub keys: u64,
    pub reads: Ratio,
    /// The shortest timeout, to which a client adapts if the server is fast.
    pub timeout_min: Duration,
    pub deletes: Ratio,
    /// The share of writes that go to a new key.
    pub growth: Ratio,
    /// The chance that an operation begins to delete most of the new keys.
    pub purges: Ratio,
    /// The chance that an operation begins a burst without pauses.
    pub bursts: Ratio,
    pub value_size: u64,
    sizes: Sizes,
    /// The limit on the mean size. It bounds the cost of a seed, by making some values small.
    pub mean_size_max: u64,
    pub think: DurationRange,
    /// A period, from the first put, in which no client sends anything.
    pub gap: Range<Duration>,
    /// Whether all clients send at the same moments. Otherwise a fast server seldom has two requests
    /// at once, and nothing exercises its locks or its group commit.
    is_in_step: bool,
    /// The number of writes that a client may have in flight. `think` is the pause of each writer.
    pub writers: u64,
    /// The pause of the client's reader, if it has one.
    pub reader_pause: Option<DurationRange>,
    /// The share of acknowledged writes that are read through another host immediately.
    pub reads_elsewhere: Ratio,
    /// Whether a writer goes to the next host when one refuses it.
    pub moves_when_refused: bool,
    /// The share of overwrites and of reads that go to one of the `shared_keys`.
    shared: Ratio,
    shared_keys: u64,
    pub create_with: CreateCommand,
    /// The successful requests after which the load ends, or 0.
    pub ends_after: u64,
    /// The load also ends when a host has not served for this long, although others do.
    pub stuck_after: Option<Duration>,
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

fn stretch(range: DurationRange, factor: u64) -> DurationRange {
    DurationRange { min: range.min * factor as u32, max: range.max * factor as u32 }
}

pub(super) fn percent(percent: u32) -> Ratio {
    Ratio(percent * 10_000)
}

impl Mix {
    /// The load exactly as the scenario gives it.
    pub fn fixed(params: &WirePutParams) -> Mix {
        Mix {
            keys: params.keys,
            reads: params.reads,
            timeout_min: params.within,
            deletes: params.deletes,
            growth: percent(if params.keys == 0 { 100 } else { 0 }),
            purges: Ratio(0),
            bursts: Ratio(0),
            value_size: params.value_size.0,
            sizes: Sizes::Equal,
            mean_size_max: params.value_size.0,
            think: stretch(params.think, params.in_flight),
            gap: Duration::ZERO..Duration::ZERO,
            is_in_step: false,
            writers: params.in_flight,
            reader_pause: None,
            reads_elsewhere: Ratio(0),
            moves_when_refused: params.shared.0 > 0,
            shared: params.shared,
            shared_keys: SHARED_KEYS_MAX,
            create_with: params.create_with,
            ends_after: params.ends_after,
            stuck_after: None,
        }
    }

    /// A random load within the scenario's settings. Clients are active for `active`.
    pub fn sample(
        params: &WirePutParams,
        active: Duration,
        host_count: usize,
        rng: &mut Rng,
    ) -> Mix {
        let deletes = Ratio(pick(rng, &[0, params.deletes.0 / 4, params.deletes.0]));
        let purges = if pick(rng, &[false, true]) && deletes.0 > 0 { percent(2) } else { Ratio(0) };
        // Most bugs of a cluster need many faults and few requests, and the requests are what costs.
        let is_cluster = host_count > 1 && params.in_flight > 1;
        let is_flood = is_cluster && params.ends_after > 0 && rng.chance(FLOOD_CHANCE.0);
        let slowdown = pick(rng, if is_cluster { &[1, 3, 6, 12] } else { &[1, 1, 2] });
        // Each key is read back twice, from every host.
        let keys = if is_cluster { [2, 2, 10] } else { [2, 10, params.keys] };
        let growth = if is_cluster { [3, 10, 30] } else { [5, 20, 60] };
        let has_spare_connection = params.in_flight > 1 && params.reads.0 > 0;
        let writers = pick(rng, &[1, 2, params.in_flight]).min(params.in_flight);
        let reader_slowdown =
            pick(rng, &[None, None, Some(8), Some(3)]).filter(|_| has_spare_connection);
        let reads_elsewhere = pick(rng, &[0, 10, 50]) * u32::from(has_spare_connection);
        let timeout_stretch = params.within.div_duration_f64(USUAL_TIMEOUT).max(1.0);
        let ends_after = params.ends_after / pick(rng, &[1, 2]);
        // The gap must come before the load ends. About half of the requests are writes.
        let write_interval = (params.think.min + params.think.max) / 2 * slowdown as u32;
        let expected = write_interval.mul_f64(ends_after as f64 / 2.0 / params.clients as f64);
        let active = if ends_after > 0 { active.min(expected) } else { active };
        let gap_start = active.mul_f64(pick(rng, &[0.2, 0.4, 0.6]));
        let gap_length = active.mul_f64(pick(rng, &[0.0, 0.0, 0.0, 0.0, 0.1, 0.25]));
        // A gap is the time to compare replicas.
        let has_gap_to_use = is_cluster && has_spare_connection && !gap_length.is_zero();
        let reader_slowdown = reader_slowdown.or(has_gap_to_use.then_some(8));
        let value_size = pick(rng, &[0, 100, 1_000, 5_000, 20_000, u64::MAX]);
        let mix = Mix {
            keys: pick(rng, &keys).min(params.keys),
            reads: Ratio(params.reads.0 * pick(rng, &[1, 4, 4, 12]) / 4).min(percent(100)),
            timeout_min: Duration::from_millis(pick(rng, &[150, 150, 400, 1_000]))
                .mul_f64(timeout_stretch)
                .min(params.within),
            deletes,
            growth: percent(if params.keys == 0 { 100 } else { pick(rng, &growth) }),
            purges,
            bursts: percent(pick(rng, &[0, 0, 2, 5])),
            value_size: value_size.min(params.value_size.0),
            sizes: pick(rng, &[Sizes::Equal, Sizes::Uniform, Sizes::LogUniform, Sizes::LogUniform]),
            mean_size_max: pick(rng, &[1_000, 2_000, 4_000, 16_000]),
            think: stretch(params.think, slowdown * writers),
            gap: gap_start..gap_start + gap_length,
            is_in_step: pick(rng, &[false, true]),
            writers,
            reader_pause: reader_slowdown.map(|factor| stretch(params.think, factor)),
            reads_elsewhere: percent(reads_elsewhere),
            ends_after,
            // A server that is slow to start or to reconnect must have seeds that go on regardless.
            stuck_after: pick(rng, &[None, Some(params.within / 2), Some(params.within)])
                .filter(|_| ends_after > 0),
            moves_when_refused: params.shared.0 > 0,
            shared: Ratio(pick(rng, &[0, params.shared.0 / 3, params.shared.0])),
            shared_keys: pick(rng, &[1, 2, SHARED_KEYS_MAX]),
            create_with: pick(rng, &[CreateCommand::Set, params.create_with, params.create_with]),
        };
        if is_flood { mix.into_flood(params) } else { mix }
    }

    /// Many writes and little else, so that a host which is away for a moment needs a snapshot, and a
    /// leader that is cut off collects a long tail. Writes that arrive together are cheap.
    fn into_flood(self, params: &WirePutParams) -> Mix {
        let think = stretch(params.think, params.in_flight);
        Mix {
            writers: params.in_flight,
            think: DurationRange { min: think.min / FLOOD_SPEEDUP, max: think.max / FLOOD_SPEEDUP },
            is_in_step: true,
            ends_after: 2 * params.ends_after,
            reads: Ratio(params.reads.0 / 8),
            reads_elsewhere: Ratio(0),
            reader_pause: self.reader_pause.map(|_| stretch(params.think, 8)),
            growth: if params.keys == 0 { self.growth } else { percent(2) },
            bursts: Ratio(0),
            gap: Duration::ZERO..Duration::ZERO,
            ..self
        }
    }

    /// The same rate of writes, one at a time, and only to the client's own host.
    pub fn with_one_connection(&self) -> Mix {
        let writers = self.writers as u32;
        Mix {
            think: DurationRange { min: self.think.min / writers, max: self.think.max / writers },
            writers: 1,
            reader_pause: None,
            reads_elsewhere: Ratio(0),
            moves_when_refused: false,
            ..self.clone()
        }
    }

    /// The key of a request that goes to the shared ones. Draws nothing if there are none.
    pub fn sample_shared_key(&self, rng: &mut Rng) -> Option<KeyId> {
        let is_shared = self.shared.0 > 0 && rng.chance(self.shared.0);
        is_shared.then(|| KeyId::Shared(rng.below(self.shared_keys)))
    }

    /// The load of a soak. It overwrites a few keys with the largest values, so the live data is constant,
    /// and with 128 KiB it writes more than the 64 MB at which redis first rewrites its log.
    pub fn for_soak(&self, params: &WirePutParams) -> Mix {
        let pause = SOAK_WRITE_INTERVAL * params.clients as u32;
        let fixed = Mix::fixed(params);
        Mix {
            keys: self.keys.min(2),
            reads: params.reads.min(percent(10)),
            deletes: Ratio(0),
            think: DurationRange { min: pause / 2, max: pause * 3 / 2 },
            // The first writer continues alone, and its new keys must not be those of the others.
            writers: self.writers,
            shared: Ratio(0),
            ..fixed
        }
    }

    /// How long a client pauses in place of `pause`. `elapsed` is the time since the first put.
    pub fn align_pause(&self, pause: Duration, elapsed: Duration) -> Duration {
        let interval = nanos(self.think.max - self.think.min) / 2;
        if !self.is_in_step || pause.is_zero() || interval == 0 {
            return pause;
        }
        // A random time that is rounded to the nearest tick keeps its mean. Waiting for the next tick
        // would halve the throughput of a server that became slightly slower than the interval.
        let is_gap = pause > self.think.max;
        let earliest = nanos(elapsed + pause).saturating_sub(if is_gap { 0 } else { interval / 2 });
        Duration::from_nanos(earliest.max(nanos(elapsed)).next_multiple_of(interval)) - elapsed
    }

    pub fn sample_size(&self, rng: &mut Rng) -> u64 {
        match self.sizes {
            Sizes::Equal => self.value_size,
            Sizes::Uniform => rng.between(0, self.value_size),
            Sizes::LogUniform => {
                let halvings = self.value_size.max(16).ilog2() - 4;
                let upper = self.value_size >> rng.between(0, halvings.into());
                rng.between(upper / 2, upper)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_in_step_wake_together_except_in_a_burst() {
        let ms = Duration::from_millis;
        let think = DurationRange { min: ms(10), max: ms(50) };
        let mix = Mix { think, is_in_step: true, ..Mix::fixed(&WirePutParams::default()) };
        let wakes_at = |elapsed, pause| ms(elapsed) + mix.align_pause(ms(pause), ms(elapsed));
        assert_eq!([wakes_at(30, 21), wakes_at(19, 50), wakes_at(49, 11)], [ms(60); 3]);
        assert_eq!(wakes_at(31, 0), ms(31));
        assert_eq!(wakes_at(31, 1_000), ms(1_040), "a gap");
        for elapsed in [19, 20, 29, 31] {
            let total: Duration = (10..50).map(|it| wakes_at(elapsed, it) - ms(elapsed)).sum();
            assert_eq!(total, ms(29 * 40), "the mean pause does not depend on the latency");
        }
    }
}
