//! Follows a uniform sample of the clients' operations, and sums up their critical paths.

use std::collections::BTreeMap;

use hardware::draw::hash_pair;
use host::simulated::causes::Cause;
use util::Time;
use util::statistics::nearest_rank;

use super::graph::{Label, NodeKind};
use super::tracer::Tracer;
use super::walk::{Descendants, Part, Spent, attribute};
use super::{OperationShares, Place, Queue, Share, Shares, Wait};
use crate::series::OperationClass;

/// When a class has more followed operations, the sampling rate is halved.
const SAMPLES_MAX: usize = 4_096;

/// More than this many subjects, each with less than a fifth of their wait, are merged.
const MINOR_SUBJECTS_MAX: usize = 5;
const MINOR_SUBJECT_DIVISOR: Time = 5;

struct OpenOperation {
    class: OperationClass,
    invoked_at: Time,
    /// Unknown if the operation is not followed.
    invocation: Cause,
    /// Uniformly distributed. It is in the sample if this has enough leading zeros.
    lot: u64,
}

struct Sample {
    lot: u64,
    latency_ns: Time,
    parts: Vec<(Part, Spent)>,
}

#[derive(Default)]
struct ClassSamples {
    acknowledged: u64,
    /// One operation in `2^this` is followed.
    rate_bits: u32,
    samples: Vec<Sample>,
}

#[derive(Default)]
pub(super) struct Operations {
    /// By host and operation.
    open: BTreeMap<(usize, u64), OpenOperation>,
    invocation_count: u64,
    by_class: BTreeMap<OperationClass, ClassSamples>,
}

impl Operations {
    /// The invocation of the oldest open operation that is followed.
    pub(crate) fn oldest_followed(&self) -> Option<Time> {
        let followed = self.open.values().filter(|open| open.invocation != Cause::UNKNOWN);
        followed.map(|open| open.invoked_at).min()
    }

    pub(crate) fn forget_open(&mut self) {
        self.open.clear();
    }
}

impl Tracer {
    pub(super) fn on_invocation(&mut self, operation: (usize, u64), class: OperationClass) {
        self.operations.invocation_count += 1;
        // A hash, because every n-th operation might always be the same client's.
        let lot = hash_pair(self.operations.invocation_count, 0);
        self.join(NodeKind::Invocation, self.current, Cause::UNKNOWN);
        let rate_bits = self.operations.by_class.entry(class).or_default().rate_bits;
        let invocation =
            if lot.leading_zeros() >= rate_bits { self.current } else { Cause::UNKNOWN };
        let open = OpenOperation { class, invoked_at: self.now, invocation, lot };
        self.operations.open.insert(operation, open);
    }

    pub(super) fn on_return(&mut self, operation: (usize, u64), is_acknowledged: bool) {
        let open = self.operations.open.remove(&operation);
        let Some(open) = open.filter(|open| is_acknowledged && open.invoked_at < self.now) else {
            return;
        };
        let class = self.operations.by_class.entry(open.class).or_default();
        class.acknowledged += 1;
        if open.lot.leading_zeros() < class.rate_bits {
            return;
        }
        let own = Descendants::between(&self.graph, open.invocation, self.current);
        let parts = attribute(&self.graph, &own, self.current, (open.invoked_at, self.now));
        class.samples.push(Sample { lot: open.lot, latency_ns: self.now - open.invoked_at, parts });
        if class.samples.len() > SAMPLES_MAX {
            class.rate_bits += 1;
            class.samples.retain(|sample| sample.lot.leading_zeros() >= class.rate_bits);
        }
    }

    pub(super) fn summarise_operations(&self) -> Vec<OperationShares> {
        let summarise = |(class, of_class): (&OperationClass, &ClassSamples)| {
            let mut sorted: Vec<&Sample> = of_class.samples.iter().collect();
            sorted.sort_by_key(|sample| sample.latency_ns);
            let index = |ppm| nearest_rank(sorted.len() as u64, ppm) as usize - 1;
            let median_ns = sorted.get(index(500_000))?.latency_ns;
            let mean_of = |samples: &[&Sample]| {
                let total_ns: u128 = samples.iter().map(|it| u128::from(it.latency_ns)).sum();
                let parts = samples.iter().flat_map(|sample| sample.parts.iter().copied());
                self.shares_of((total_ns / samples.len() as u128) as Time, samples.len(), parts)
            };
            let around_median = mean_of(&sorted[index(400_000)..=index(600_000)]);
            Some(OperationShares {
                class: *class,
                acknowledged: of_class.acknowledged,
                followed: sorted.len() as u64,
                typical: Shares { latency_ns: median_ns, ..around_median },
                slowest: mean_of(&sorted[sorted.len() - sorted.len().div_ceil(100)..]),
                mean: mean_of(&sorted),
            })
        };
        self.operations.by_class.iter().filter_map(summarise).collect()
    }

    /// Renames the files of a wait that is spread thinly over many, such as one for each user, to what
    /// their paths have in common.
    fn subjects_of(&self, parts: &[(Part, Spent)]) -> BTreeMap<(Wait, Label), String> {
        let mut by_wait = BTreeMap::<Wait, BTreeMap<Label, Time>>::new();
        for (Part { step, .. }, spent) in parts {
            *by_wait.entry(step.wait).or_default().entry(step.subject).or_default() += spent.ns;
        }
        let mut subjects = BTreeMap::new();
        for (wait, by_subject) in by_wait {
            let minor_ns = by_subject.values().sum::<Time>() / MINOR_SUBJECT_DIVISOR;
            let minor = by_subject.iter().filter(|(_, ns)| **ns < minor_ns);
            let minor: Vec<&str> = minor.map(|(label, _)| self.graph.name(*label)).collect();
            let shared = (minor.len() > MINOR_SUBJECTS_MAX).then(|| common_pattern(&minor));
            for (label, ns) in by_subject {
                let name = shared.as_deref().filter(|_| ns < minor_ns);
                subjects.insert((wait, label), name.unwrap_or(self.graph.name(label)).into());
            }
        }
        subjects
    }

    /// Merges the parts of `path_count` paths that differ only in their hosts.
    pub(super) fn shares_of(
        &self,
        latency_ns: Time,
        path_count: usize,
        parts: impl Iterator<Item = (Part, Spent)>,
    ) -> Shares {
        let name = |host: u16| self.host_name(usize::from(host));
        let parts: Vec<_> = parts.collect();
        let subjects = self.subjects_of(&parts);
        let mut merged = BTreeMap::<_, (BTreeMap<_, f64>, f64)>::new();
        for (Part { queue, step, host }, spent) in parts {
            let queue = queue.map(|it| (it.is_lock, name(it.host), self.graph.name(it.thread)));
            let place = step.from.map_or((name(host), None), |from| (name(from), Some(name(host))));
            let share = merged.entry((
                queue,
                step.wait,
                &subjects[&(step.wait, step.subject)],
                self.graph.name(step.thread),
            ));
            let (by_place, waits) = share.or_default();
            *by_place.entry(place).or_default() += spent.ns as f64;
            *waits += f64::from(spent.waits);
        }
        let total_ns: f64 = merged.values().flat_map(|(by_place, _)| by_place.values()).sum();
        let mut shares = Vec::new();
        for ((queue, wait, subject, thread), (by_place, waits)) in merged {
            let share_ns: f64 = by_place.values().sum();
            let place = |((host, to), ns): ((&str, Option<&str>), f64)| Place {
                host: host.into(),
                to: to.map(String::from),
                fraction: ns / share_ns,
            };
            let mut places: Vec<Place> = by_place.into_iter().map(place).collect();
            places.sort_by(|a, b| b.fraction.total_cmp(&a.fraction));
            let queue = queue.map(|(is_lock, host, thread)| Queue {
                is_lock,
                host: host.into(),
                thread: thread.into(),
            });
            let (subject, thread) = (subject.clone(), thread.into());
            let (fraction, times) = (share_ns / total_ns, waits / path_count as f64);
            shares.push(Share { fraction, times, wait, subject, thread, queue, places });
        }
        shares.sort_by(|a, b| b.fraction.total_cmp(&a.fraction));
        Shares { latency_ns, shares }
    }
}

/// The directory that all `paths` share, followed by `*`.
fn common_pattern(paths: &[&str]) -> String {
    let ends = paths[0].match_indices('/').map(|(at, _)| &paths[0][..=at]);
    let shared = ends.take_while(|start| paths.iter().all(|path| path.starts_with(start))).last();
    format!("{}*", shared.unwrap_or_default())
}
