//! Decides what a built-in client does next, without doing it. With `swarm`, each seed first picks a
//! [`Mix`] that all its clients share, because a feature that is always present hides the bugs that
//! need its absence. Source: Groce and others, "Swarm Testing", ISSTA 2012.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use host::Rng;
use host::unit::{DurationRange, Ratio, nanos};

use super::WirePutParams;
use crate::common::timing::sample_duration;

/// The index of a client's first key that is written only once. `keys` and the probes stay below it.
const FIRST_NEW_KEY: u64 = 10_000_000;
/// The most keys that a client adds. All of them are read back.
const NEW_KEYS_MAX: u64 = 150;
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
    deletes: Ratio,
    /// The share of writes that go to a new key.
    growth: Ratio,
    /// The chance that an operation begins to delete most of the new keys.
    purges: Ratio,
    /// The chance that an operation begins a burst without pauses.
    bursts: Ratio,
    value_size: u64,
    sizes: Sizes,
    /// The limit on the mean size. It bounds the cost of a seed, by making some values small.
    mean_size_max: u64,
    think: DurationRange,
    /// A period, from the first put, in which no client sends anything.
    gap: Range<Duration>,
    /// Whether all clients send at the same moments. Otherwise a fast server seldom has two requests
    /// at once, and nothing exercises its locks or its group commit.
    is_in_step: bool,
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}

fn percent(percent: u32) -> Ratio {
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
            think: params.think,
            gap: Duration::ZERO..Duration::ZERO,
            is_in_step: false,
        }
    }

    /// A random load within the scenario's settings. Clients are active for `active`.
    pub fn sample(params: &WirePutParams, active: Duration, rng: &mut Rng) -> Mix {
        let deletes = Ratio(pick(rng, &[0, params.deletes.0 / 4, params.deletes.0]));
        let purges = if pick(rng, &[false, true]) && deletes.0 > 0 { percent(2) } else { Ratio(0) };
        let gap_start = active.mul_f64(pick(rng, &[0.2, 0.4, 0.6]));
        let gap_length = active.mul_f64(pick(rng, &[0.0, 0.0, 0.0, 0.0, 0.1, 0.25]));
        let slowdown = pick(rng, &[1, 1, 2]);
        let value_size = pick(rng, &[0, 100, 1_000, 5_000, 20_000, u64::MAX]);
        Mix {
            keys: pick(rng, &[2, 10, params.keys]).min(params.keys),
            reads: Ratio(params.reads.0 * pick(rng, &[1, 4, 4, 12]) / 4).min(percent(100)),
            timeout_min: Duration::from_millis(pick(rng, &[150, 150, 400, 1_000]))
                .min(params.within),
            deletes,
            growth: percent(if params.keys == 0 { 100 } else { pick(rng, &[5, 20, 60]) }),
            purges,
            bursts: percent(pick(rng, &[0, 0, 2, 5])),
            value_size: value_size.min(params.value_size.0),
            sizes: pick(rng, &[Sizes::Equal, Sizes::Uniform, Sizes::LogUniform, Sizes::LogUniform]),
            mean_size_max: pick(rng, &[1_000, 2_000, 4_000, 16_000]),
            think: DurationRange {
                min: params.think.min * slowdown,
                max: params.think.max * slowdown,
            },
            gap: gap_start..gap_start + gap_length,
            is_in_step: pick(rng, &[false, true]),
        }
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

    fn sample_size(&self, rng: &mut Rng) -> u64 {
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

/// A write, and the pause after it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// The index of the key among the client's keys.
    pub key: u64,
    /// The size of the value, or `None` for a delete.
    pub value_size: Option<u64>,
    pub pause: Duration,
}

/// The writes of one client. They do not depend on its responses or on which of them a plan skips.
#[derive(Default)]
pub(super) struct Script {
    new_key_count: u64,
    /// The new keys that may be deleted, oldest first. Every fourth new key stays forever.
    deletable_keys: VecDeque<u64>,
    is_purging: bool,
    burst_left: u64,
    write_count: u64,
    written_bytes: u64,
}

impl Script {
    /// The next write. `elapsed` is the time since the first put.
    pub fn next(&mut self, mix: &Mix, elapsed: Duration, rng: &mut Rng) -> Step {
        let key = rng.below(mix.keys.max(1));
        let mut pause = sample_duration(mix.think, rng);
        // A setting that is off draws nothing, so that it does not shift the other samples.
        let occurs = |chance: Ratio, rng: &mut Rng| chance.0 > 0 && rng.chance(chance.0);
        if self.burst_left == 0 && occurs(mix.bursts, rng) {
            self.burst_left = rng.between(3, 20);
        }
        self.is_purging |= occurs(mix.purges, rng);
        self.is_purging &= !self.deletable_keys.is_empty();
        if self.burst_left > 0 || self.is_purging {
            self.burst_left = self.burst_left.saturating_sub(1);
            pause = Duration::ZERO;
        }
        if mix.gap.contains(&(elapsed + pause)) {
            pause = mix.gap.end - elapsed;
        }
        let is_new = occurs(mix.growth, rng);
        if self.is_purging || occurs(mix.deletes, rng) {
            let oldest = self.deletable_keys.pop_front_if(|_| is_new || self.is_purging);
            return Step { key: oldest.unwrap_or(key), value_size: None, pause };
        }
        let may_add_key = self.new_key_count < NEW_KEYS_MAX || mix.keys == 0;
        // The test of recovery overwrites key 0, which a growing load might never have written.
        let starts_growing_load = self.write_count == 0 && mix.growth.0 > 0 && mix.keys > 0;
        let key = if starts_growing_load {
            0
        } else if is_new && may_add_key {
            self.add_key()
        } else {
            key
        };
        let allowed_bytes = mix.value_size + self.write_count * mix.mean_size_max;
        let size =
            Some(mix.sample_size(rng)).filter(|size| self.written_bytes + size <= allowed_bytes);
        let size = size.unwrap_or(0);
        self.write_count += 1;
        self.written_bytes += size;
        Step { key, value_size: Some(size), pause }
    }

    fn add_key(&mut self) -> u64 {
        let key = FIRST_NEW_KEY + self.new_key_count;
        self.deletable_keys.extend((self.new_key_count % 4 != 3).then_some(key));
        self.new_key_count += 1;
        key
    }
}

/// The name of key number `index` of a client. `client` is 0-based.
pub(super) fn client_key_name(client: u64, index: u64) -> String {
    match index.checked_sub(FIRST_NEW_KEY) {
        Some(number) => format!("c{}-new{number}", client + 1),
        None => format!("c{}-{index}", client + 1),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use host::unit::Size;

    use super::*;

    fn steps_of_seed(params: &WirePutParams, seed: u8) -> Vec<Step> {
        let mut rng = Rng::from_key([seed; 32]);
        let mix = Mix::sample(params, Duration::from_secs(5), &mut rng);
        let mut script = Script::default();
        (0..1_000).map(|_| script.next(&mix, Duration::ZERO, &mut rng)).collect()
    }

    #[test]
    fn no_seed_deletes_or_pads_unless_the_settings_allow_it() {
        let steps = (0..100).flat_map(|seed| steps_of_seed(&WirePutParams::default(), seed));
        assert!(steps.into_iter().all(|step| step.value_size == Some(0)));
    }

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

    #[test]
    fn seeds_differ_in_features_and_all_write_some_key_only_once() {
        let params = WirePutParams {
            deletes: percent(40),
            value_size: Size(50_000),
            ..WirePutParams::default()
        };
        let mut features = BTreeMap::new();
        for seed in 0..100 {
            let steps = steps_of_seed(&params, seed);
            let largest = steps.iter().filter_map(|step| step.value_size).max().unwrap();
            assert!(largest <= 50_000);
            let deletes = steps.iter().any(|step| step.value_size.is_none());
            *features.entry((deletes, largest > 10_000)).or_insert(0) += 1;
            assert_eq!(steps.iter().filter(|step| step.key == FIRST_NEW_KEY + 3).count(), 1);
        }
        assert!(features.len() == 4 && features.values().all(|count| *count > 3), "{features:?}");
    }
}
