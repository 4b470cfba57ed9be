//! Decides what a writer of a built-in client does next, without doing it.

use std::collections::VecDeque;
use std::time::Duration;

use generic_workloads::common::timing::sample_duration;
use host::Rng;
use host::unit::Ratio;

use super::keys::KeyId;
use super::mix::Mix;

/// The most keys that a client adds. All of them are read back.
const NEW_KEYS_MAX: u64 = 150;

/// A write, and the pause after it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub key: KeyId,
    /// The size of the value, or `None` for a delete.
    pub value_size: Option<u64>,
    pub pause: Duration,
}

/// The writes of one writer. They do not depend on its responses or on which of them a plan skips.
#[derive(Default)]
pub(super) struct Script {
    /// Its index among the writers of its client.
    writer: u64,
    new_key_count: u64,
    /// The new keys that may be deleted, oldest first. Every fourth new key stays forever.
    deletable_keys: VecDeque<KeyId>,
    is_purging: bool,
    burst_left: u64,
    write_count: u64,
    written_bytes: u64,
}

impl Script {
    pub fn of_writer(writer: u64) -> Script {
        Script { writer, ..Script::default() }
    }

    /// The next write. `elapsed` is the time since the first put.
    pub fn next(&mut self, mix: &Mix, elapsed: Duration, rng: &mut Rng) -> Step {
        let key = KeyId::Own(rng.below(mix.keys.max(1)));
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
        let may_add_key = self.new_key_count * mix.writers < NEW_KEYS_MAX || mix.keys == 0;
        // The test of recovery overwrites key 0, which a growing load might never have written.
        let starts_growing_load = self.write_count == 0 && mix.growth.0 > 0 && mix.keys > 0;
        let key = if starts_growing_load {
            KeyId::Own(0)
        } else if is_new && may_add_key {
            self.add_key(mix)
        } else {
            mix.sample_shared_key(rng).unwrap_or(key)
        };
        // Each client may start with one value of the full size.
        let first_bytes = if self.writer == 0 { mix.value_size } else { mix.mean_size_max };
        let allowed_bytes = first_bytes + self.write_count * mix.mean_size_max;
        let size =
            Some(mix.sample_size(rng)).filter(|size| self.written_bytes + size <= allowed_bytes);
        let size = size.unwrap_or(0);
        self.write_count += 1;
        self.written_bytes += size;
        Step { key, value_size: Some(size), pause }
    }

    fn add_key(&mut self, mix: &Mix) -> KeyId {
        let key =
            KeyId::created_with(mix.create_with, self.new_key_count * mix.writers + self.writer);
        self.deletable_keys.extend((self.new_key_count % 4 != 3).then_some(key));
        self.new_key_count += 1;
        key
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use host::unit::Size;

    use super::super::WirePutParams;
    use super::super::mix::percent;
    use super::*;

    fn steps_of_seed(params: &WirePutParams, seed: u8) -> Vec<Step> {
        let mut rng = Rng::from_key([seed; 32]);
        let mix = Mix::sample(params, Duration::from_secs(5), 1, &mut rng);
        let mut script = Script::default();
        (0..1_000).map(|_| script.next(&mix, Duration::ZERO, &mut rng)).collect()
    }

    #[test]
    fn no_seed_deletes_or_pads_unless_the_settings_allow_it() {
        let steps = (0..100).flat_map(|seed| steps_of_seed(&WirePutParams::default(), seed));
        assert!(steps.into_iter().all(|step| step.value_size == Some(0)));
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
            assert_eq!(steps.iter().filter(|step| step.key == KeyId::New(3)).count(), 1);
        }
        assert!(features.len() == 4 && features.values().all(|count| *count > 3), "{features:?}");
    }
}
