//! Compares two runs of one seed. If their digests differ, the checkpoints locate the block of
//! 1,024 entries where the difference begins. The runs can then be repeated while recording those
//! entries, to show where each host diverges.
//!
//! The number of polls and the virtual time are compared too, because the digest covers neither.

use std::collections::BTreeMap;
use std::ops::Range;

use record::digest::{DigestEntry, first_difference};
use seed::outcome::Outcome;

/// How two runs of one seed differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// A one-sentence description.
    pub text: String,
    /// The range of digest entries to record in order to find the divergence. Empty if the digests
    /// are equal.
    pub window: Range<u64>,
}

/// The number of entries to record before the block that contains the first difference.
const ENTRIES_BEFORE_DIFF_BLOCK: u64 = 512;
/// The number of entries to record after the block that contains the first difference.
const ENTRIES_AFTER_DIFF_BLOCK: u64 = 1024;

/// The values by which two runs are compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunFingerprint {
    /// The digest.
    pub digest: String,
    /// The digest after every 1,024th entry.
    pub checkpoints: Vec<u128>,
    /// The number of digest entries.
    pub events: u64,
    /// The number of polls and the virtual time in nanoseconds, which the digest does not cover.
    pub effort: (u64, u64),
}

impl From<&Outcome> for RunFingerprint {
    fn from(outcome: &Outcome) -> RunFingerprint {
        RunFingerprint {
            digest: outcome.digest.clone(),
            checkpoints: outcome.checkpoints.clone(),
            events: outcome.events,
            effort: (outcome.polls, outcome.virtual_ns),
        }
    }
}

/// Compares two runs. Returns `None` if they are identical.
pub fn compare(a: &RunFingerprint, b: &RunFingerprint) -> Option<Difference> {
    if a == b {
        return None;
    }
    if a.digest == b.digest {
        let text = format!(
            "the digests are equal, but one run took {} polls in {} ns and the other {} polls in \
             {} ns",
            a.effort.0, a.effort.1, b.effort.0, b.effort.1
        );
        return Some(Difference { text, window: 0..0 });
    }
    let (from, to) = first_difference(&a.checkpoints, &b.checkpoints);
    let text = format!(
        "digests {} and {} diverge between entries {from} and {to}; the runs have {} and {} \
         entries",
        &a.digest[..12.min(a.digest.len())],
        &b.digest[..12.min(b.digest.len())],
        a.events,
        b.events
    );
    Some(Difference {
        text,
        window: from.saturating_sub(ENTRIES_BEFORE_DIFF_BLOCK)..to + ENTRIES_AFTER_DIFF_BLOCK,
    })
}

/// The point at which two runs diverge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DivergencePoint {
    /// The first differing entry of each run; `None` if that run had already ended.
    pub first: [Option<DigestEntry>; 2],
    /// The hosts whose entries differ, ordered by the time of their first difference.
    pub hosts: Vec<HostDivergence>,
}

/// The point at which two runs diverge on one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostDivergence {
    /// The host's name.
    pub host: String,
    /// The last entries that both runs have in common.
    pub common: Vec<DigestEntry>,
    /// The next entries of each run, from the first difference on.
    pub apart: [Vec<DigestEntry>; 2],
}

/// The number of entries shown per host before and after the divergence.
const CONTEXT_ENTRIES: usize = 3;

/// Finds where two sequences of entries diverge. Both must start at the same entry number. Returns
/// `None` if they are identical.
pub(crate) fn find_divergence(a: &[DigestEntry], b: &[DigestEntry]) -> Option<DivergencePoint> {
    let same = a.iter().zip(b).take_while(|(x, y)| x.state == y.state).count();
    if same == a.len() && same == b.len() {
        return None;
    }
    let first = [a.get(same).cloned(), b.get(same).cloned()];
    let mut by_host: BTreeMap<&str, [Vec<&DigestEntry>; 2]> = BTreeMap::new();
    for (side, entries) in [a, b].into_iter().enumerate() {
        for entry in entries {
            by_host.entry(&entry.host).or_default()[side].push(entry);
        }
    }
    let mut hosts: Vec<HostDivergence> = by_host
        .into_iter()
        .filter_map(|(host, [a, b])| {
            let is_same =
                |(x, y): &(&&DigestEntry, &&DigestEntry)| (x.at, &x.text) == (y.at, &y.text);
            let same = a.iter().zip(&b).take_while(is_same).count();
            let rest = |side: &[&DigestEntry]| -> Vec<DigestEntry> {
                side[same..].iter().take(CONTEXT_ENTRIES).map(|e| (*e).clone()).collect()
            };
            let common = a[same.saturating_sub(CONTEXT_ENTRIES)..same]
                .iter()
                .map(|e| (*e).clone())
                .collect();
            let apart = [rest(&a), rest(&b)];
            let differs = apart.iter().any(|side| !side.is_empty());
            differs.then(|| HostDivergence { host: host.to_string(), common, apart })
        })
        .collect();
    hosts.sort_by_key(|host| {
        host.apart.iter().flatten().map(|e| e.at).min().unwrap_or(seed::Time::MAX)
    });
    Some(DivergencePoint { first, hosts })
}

#[cfg(test)]
mod tests {
    use super::*;
    use record::digest::Digest;

    fn make_digest_entries(list: &[(u64, &str, &str)]) -> Vec<DigestEntry> {
        let mut digest = Digest::default();
        digest.set_recorded_range(0..100);
        for (at, host, text) in list {
            digest.add(|b| b.extend_from_slice(format!("{at} {host} {text}").as_bytes()));
            digest.set_last_entry_text(*at, host, (*text).to_string());
        }
        digest.take_entries()
    }

    #[test]
    fn finds_the_first_difference_overall_and_per_host() {
        let a =
            make_digest_entries(&[(1, "n1", "a"), (2, "n2", "b"), (3, "n1", "c"), (4, "n2", "d")]);
        let b =
            make_digest_entries(&[(1, "n1", "a"), (2, "n2", "b"), (3, "n1", "x"), (4, "n2", "d")]);
        assert_eq!(find_divergence(&a, &a), None);
        let divergence = find_divergence(&a, &b).unwrap();
        assert_eq!(divergence.first[0].as_ref().unwrap().text, "c");
        assert_eq!(divergence.first[1].as_ref().unwrap().text, "x");
        let [host] = divergence.hosts.as_slice() else { panic!("{:?}", divergence.hosts) };
        assert_eq!((host.host.as_str(), host.common.len()), ("n1", 1));
        assert_eq!(host.apart[1][0].text, "x");
    }

    #[test]
    fn run_that_ends_early_diverges_at_its_end() {
        let long = make_digest_entries(&[(1, "n1", "a"), (2, "n1", "b")]);
        let divergence = find_divergence(&long[..1], &long).unwrap();
        assert_eq!(divergence.first[0], None);
        assert_eq!(divergence.hosts[0].apart[0], []);
        assert_eq!(divergence.hosts[0].apart[1][0].text, "b");
    }
}
