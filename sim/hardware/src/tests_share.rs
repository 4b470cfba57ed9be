//! Property tests of the round-robin scheduler `RoundRobin`. Every job completes once and in order
//! within its key, no server idles while there is work for it, and backlogged keys stay within one
//! quantum of each other. A freeze only delays work, and the result does not depend on when
//! `advance` is called.

use proptest::prelude::*;
use util::Time;

use super::share::RoundRobin;

const QUANTUM_NS: u64 = 10;
/// A `polls` pattern for `run_scheduler_script` that processes every event at its own time.
const POLL_EVERY_EVENT: [u8; 1] = [1];

#[derive(Clone, Debug)]
enum SchedulerOp {
    Submit(u8, u64),
    Freeze(u64),
    FreezeKey(u8, u64),
    SetSpeed(u32),
    DropJobsOfKey(u8),
}

fn scheduler_op_strategy() -> impl Strategy<Value = SchedulerOp> {
    prop_oneof![
        8 => (0u8..5, 0u64..60).prop_map(|(k, d)| SchedulerOp::Submit(k, d)),
        1 => (0u64..40).prop_map(SchedulerOp::Freeze),
        1 => (0u8..5, 0u64..40).prop_map(|(k, d)| SchedulerOp::FreezeKey(k, d)),
        1 => prop_oneof![Just(1_000_000u32), 300_000u32..3_000_000].prop_map(SchedulerOp::SetSpeed),
        1 => (0u8..5).prop_map(SchedulerOp::DropJobsOfKey),
    ]
}

fn script_strategy() -> impl Strategy<Value = Vec<(u64, SchedulerOp)>> {
    prop::collection::vec((0u64..30, scheduler_op_strategy()), 1..40)
}

/// The completed and the dropped jobs. Completion times are exact only if every event was polled.
#[derive(Debug, Default, PartialEq, Eq)]
struct JobLog {
    completed: Vec<(Time, u64)>,
    dropped: Vec<u64>,
}

impl JobLog {
    /// Advances the scheduler to `until`, one event at a time.
    fn advance_event_by_event(&mut self, run_queue: &mut RoundRobin<u8>, until: Time) {
        while let Some(at) = run_queue.next_event_time().filter(|at| *at <= until) {
            self.collect_completions(run_queue, at);
        }
        self.collect_completions(run_queue, until);
    }

    fn collect_completions(&mut self, run_queue: &mut RoundRobin<u8>, at: Time) {
        let mut done = Vec::new();
        run_queue.advance(at, &mut done);
        self.completed.extend(done.into_iter().map(|job| (at, job)));
    }

    fn completions_after(&self, at: Time) -> Vec<(Time, u64)> {
        self.completed.iter().copied().filter(|d| d.0 > at).collect()
    }

    fn completion_order(&self) -> Vec<u64> {
        self.completed.iter().map(|d| d.1).collect()
    }
}

/// Converts the script to absolute times, and adds a separate entry for the end of each freeze.
fn script_to_timeline(script: &[(u64, SchedulerOp)]) -> Vec<(Time, bool, SchedulerOp)> {
    let mut at = 0;
    let mut entries = Vec::new();
    for (dt, op) in script {
        at += dt;
        entries.push((at, true, op.clone()));
        if let SchedulerOp::Freeze(span) | SchedulerOp::FreezeKey(_, span) = op {
            entries.push((at + span, false, op.clone()));
        }
    }
    entries.sort_by_key(|l| l.0);
    entries
}

/// Runs a script. Before operation `i`, pending events are processed one by one if
/// `polls[i % polls.len()]` is non-zero. After the last operation, all remaining events are.
fn run_scheduler_script(
    servers: u32,
    entries: &[(Time, bool, SchedulerOp)],
    polls: &[u8],
) -> JobLog {
    let mut run_queue = RoundRobin::new(servers, QUANTUM_NS);
    let mut log = JobLog::default();
    let mut frozen = [0u32; 5];
    for (job, (at, begins, op)) in entries.iter().enumerate() {
        if polls.get(job % polls.len().max(1)).is_some_and(|poll| *poll > 0) {
            log.advance_event_by_event(&mut run_queue, *at);
        }
        match (op, begins) {
            (SchedulerOp::Submit(key, demand), _) => {
                run_queue.submit(*at, *key, job as u64, *demand)
            }
            (SchedulerOp::Freeze(_), true) => run_queue.freeze(*at),
            (SchedulerOp::Freeze(_), false) => run_queue.thaw(*at),
            (SchedulerOp::FreezeKey(key, _), true) => {
                frozen[*key as usize] += 1;
                run_queue.freeze_key(*at, *key);
            }
            (SchedulerOp::FreezeKey(key, _), false) if frozen[*key as usize] > 0 => {
                frozen[*key as usize] -= 1;
                run_queue.thaw_key(*at, *key);
            }
            (SchedulerOp::FreezeKey(..), false) => {}
            (SchedulerOp::SetSpeed(ppm), _) => run_queue.set_speed(*at, *ppm),
            (SchedulerOp::DropJobsOfKey(key), _) => {
                frozen[*key as usize] = 0;
                log.dropped.extend(run_queue.drop_keys(*at, |k| k == *key));
            }
        }
    }
    log.advance_event_by_event(&mut run_queue, 1_000_000);
    assert_eq!((run_queue.next_event_time(), run_queue.busy_server_count()), (None, 0));
    log
}

fn submitted_jobs(entries: &[(Time, bool, SchedulerOp)]) -> Vec<(u64, u8)> {
    let key = |(job, l): (usize, &(Time, bool, SchedulerOp))| match l.2 {
        SchedulerOp::Submit(key, _) => Some((job as u64, key)),
        _ => None,
    };
    entries.iter().enumerate().filter_map(key).collect()
}

/// Submits `jobs` jobs of 1 ns for each of `keys` keys, all at time zero.
fn submit_backlog(run_queue: &mut RoundRobin<u8>, keys: u8, jobs: u64) {
    for key in 0..keys {
        for job in 0..jobs {
            run_queue.submit(0, key, u64::from(key) * jobs + job, 1);
        }
    }
}

proptest! {
    #[test]
    fn every_job_ends_once_and_in_key_order_regardless_of_polling(
        servers in 1u32..5, script in script_strategy(), polls in prop::collection::vec(0u8..2, 1..9),
    ) {
        let entries = script_to_timeline(&script);
        let log = run_scheduler_script(servers, &entries, &POLL_EVERY_EVENT);
        let mut ended = log.completion_order();
        ended.extend(&log.dropped);
        ended.sort_unstable();
        let jobs = submitted_jobs(&entries);
        prop_assert_eq!(ended, jobs.iter().map(|j| j.0).collect::<Vec<_>>());
        for key in 0..5 {
            let mine = |job: &u64| jobs.contains(&(*job, key));
            let done: Vec<u64> = log.completion_order().into_iter().filter(mine).collect();
            prop_assert!(done.is_sorted(), "key {}: {:?}", key, done);
        }
        prop_assert!(log.completed.is_sorted_by_key(|d| d.0));
        for polled in [run_scheduler_script(servers, &entries, &[]), run_scheduler_script(servers, &entries, &polls)] {
            prop_assert_eq!(log.completion_order(), polled.completion_order());
            prop_assert_eq!(&log.dropped, &polled.dropped);
            // After the script both runs process every event, so the completion times are exact.
            let last = entries.last().unwrap().0;
            prop_assert_eq!(log.completions_after(last), polled.completions_after(last));
        }
    }

    #[test]
    fn jobs_of_one_key_run_sequentially(
        servers in 1u32..5, demands in prop::collection::vec(0u64..99, 1..20),
    ) {
        let mut run_queue = RoundRobin::new(servers, QUANTUM_NS);
        let mut log = JobLog::default();
        let mut sum = 0;
        let mut expected = Vec::new();
        for (job, demand) in demands.iter().enumerate() {
            run_queue.submit(0, 0, job as u64, *demand);
            sum += demand;
            expected.push((sum, job as u64));
        }
        prop_assert!(run_queue.busy_server_count() <= 1);
        log.advance_event_by_event(&mut run_queue, 1_000_000);
        prop_assert_eq!(log.completed, expected);
    }

    #[test]
    fn no_server_idles_while_a_key_has_work(
        servers in 1u32..5, jobs in prop::collection::vec((0u8..6, 1u64..99), 1..40),
    ) {
        let mut run_queue = RoundRobin::new(servers, QUANTUM_NS);
        let mut sums = [0u64; 6];
        for (job, (key, demand)) in jobs.iter().enumerate() {
            run_queue.submit(0, *key, job as u64, *demand);
            sums[*key as usize] += demand;
        }
        let k = u64::from(servers);
        let total = sums.iter().sum::<u64>();
        let longest = sums.iter().copied().max().unwrap();
        let mut end = 0;
        while let Some(at) = run_queue.next_event_time() {
            let backlogged = (0..6).filter(|key| run_queue.queued(*key) > 0).count() as u32;
            prop_assert_eq!(run_queue.busy_server_count(), servers.min(backlogged));
            run_queue.advance(at, &mut Vec::new());
            end = at;
        }
        prop_assert!(end >= longest.max(total.div_ceil(k)));
        prop_assert!(end * k <= total + longest * (k - 1));
    }

    #[test]
    fn backlogged_keys_stay_within_a_quantum(servers in 1u32..4, keys in 2u8..6, at in 0u64..400) {
        let mut run_queue = RoundRobin::new(servers, QUANTUM_NS);
        submit_backlog(&mut run_queue, keys, 500);
        let mut done = Vec::new();
        run_queue.advance(at, &mut done);
        let mut served = vec![0u64; usize::from(keys)];
        for job in done {
            served[(job / 500) as usize] += 1;
        }
        let busy = u64::from(servers).min(u64::from(keys));
        prop_assert_eq!(served.iter().sum::<u64>(), busy * at);
        let spread = served.iter().max().unwrap() - served.iter().min().unwrap();
        prop_assert!(spread <= QUANTUM_NS, "{:?}", served);
    }

    #[test]
    fn freeze_only_delays_later_completions(
        servers in 1u32..5, jobs in prop::collection::vec((0u8..6, 0u64..99), 1..30),
        from in 0u64..300, span in 0u64..200, nested in 0u64..200,
    ) {
        let run = |freeze: bool| {
            let mut run_queue = RoundRobin::new(servers, QUANTUM_NS);
            let mut log = JobLog::default();
            for (job, (key, demand)) in jobs.iter().enumerate() {
                run_queue.submit(0, *key, job as u64, *demand);
            }
            if freeze {
                log.advance_event_by_event(&mut run_queue, from);
                run_queue.freeze(from);
                run_queue.freeze(from + nested.min(span));
                run_queue.thaw(from + span);
                run_queue.thaw(from + span);
            }
            log.advance_event_by_event(&mut run_queue, 1_000_000);
            log.completed
        };
        let shift = |(at, job): (Time, u64)| (if at > from { at + span } else { at }, job);
        prop_assert_eq!(run(true), run(false).into_iter().map(shift).collect::<Vec<_>>());
    }

    #[test]
    fn frozen_key_does_not_delay_other_keys(
        servers in 1u32..4, jobs in prop::collection::vec((0u8..4, 1u64..99), 1..30),
        own in 1u64..99, before in any::<bool>(),
    ) {
        let run = |with_frozen: bool| {
            let mut run_queue = RoundRobin::new(servers, QUANTUM_NS);
            let mut log = JobLog::default();
            if with_frozen && before {
                run_queue.submit(0, 9, 999, own);
            }
            if with_frozen {
                run_queue.freeze_key(0, 9);
            }
            if with_frozen && !before {
                run_queue.submit(0, 9, 999, own);
            }
            for (job, (key, demand)) in jobs.iter().enumerate() {
                run_queue.submit(0, *key, job as u64, *demand);
            }
            log.advance_event_by_event(&mut run_queue, 10_000);
            if with_frozen {
                assert_eq!(run_queue.queued(9), 1);
                run_queue.thaw_key(10_000, 9);
                log.advance_event_by_event(&mut run_queue, 20_000);
                assert_eq!(log.completed.pop(), Some((10_000 + own, 999)));
            }
            log
        };
        prop_assert_eq!(run(true), run(false));
    }

    #[test]
    fn work_is_the_integral_of_speed(
        demand in 1u64..5_000, speeds in prop::collection::vec((1u64..500, 1u32..3_000_000), 0..20),
    ) {
        let mut run_queue = RoundRobin::new(2, QUANTUM_NS);
        let mut log = JobLog::default();
        run_queue.submit(0, 0, 7, demand);
        let mut at = 0u64;
        let mut speed = 1_000_000u32;
        let mut work = 0u128;
        let all = u128::from(demand) * 1_000_000;
        for (dt, next) in speeds {
            if work + u128::from(dt) * u128::from(speed) >= all {
                break;
            }
            work += u128::from(dt) * u128::from(speed);
            at += dt;
            speed = next;
            run_queue.set_speed(at, next);
        }
        log.advance_event_by_event(&mut run_queue, Time::MAX);
        let end = at + u64::try_from((all - work).div_ceil(u128::from(speed))).unwrap();
        prop_assert_eq!(log.completed, vec![(end, 7)]);
    }
}

#[test]
fn uncontended_job_needs_only_one_event() {
    let mut run_queue = RoundRobin::new(1, QUANTUM_NS);
    run_queue.submit(0, 1, 1, 1_000_000);
    assert_eq!(run_queue.next_event_time(), Some(1_000_000));
    // The running time slice is renewed at multiples of the quantum, as if each expiry had been an
    // event.
    run_queue.submit(25, 2, 2, 3);
    assert_eq!(run_queue.next_event_time(), Some(30));
    let mut done = Vec::new();
    run_queue.advance(33, &mut done);
    assert_eq!(done, [2]);
    assert_eq!(run_queue.next_event_time(), Some(1_000_003));
}

#[test]
fn dropping_a_job_starts_the_next_job_of_its_key() {
    let mut run_queue = RoundRobin::new(1, QUANTUM_NS);
    let mut done = Vec::new();
    run_queue.submit(0, 0u8, 1, 30);
    run_queue.submit(0, 0u8, 2, 5);
    run_queue.submit(0, 0u8, 3, 7);
    run_queue.submit(0, 1u8, 4, 5);
    // Key 0 has used its time slice, and key 1 is halfway through its job.
    assert!(run_queue.drop_job(12, 0, 1));
    assert!(!run_queue.drop_job(12, 0, 1) && !run_queue.drop_job(12, 7, 1));
    run_queue.advance(15, &mut done);
    assert_eq!(done, [4]);
    // Dropping the running job when it is the last in its queue frees the server.
    assert!(run_queue.drop_job(16, 0, 3));
    run_queue.advance(17, &mut done);
    assert!(run_queue.drop_job(17, 0, 2));
    run_queue.submit(18, 1u8, 5, 2);
    run_queue.advance(20, &mut done);
    assert_eq!(
        (done, run_queue.busy_server_count(), run_queue.next_event_time()),
        (vec![4, 5], 0, None)
    );
}
