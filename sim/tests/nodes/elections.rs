//! Compares simulated elections with published results: the closed-form probability of a split
//! vote, AvailSim's figures, and the wide timeout ranges in figure 16 of the Raft paper. Results
//! that depend on millisecond details of an operating system's timers are not compared. All tests
//! use the real Raft driver.
//!
//! Sources: Ongaro's dissertation, sections 9.2 to 9.5; the Raft paper, section 9.3.

use crate::program::{run_json, run_wavetank, scratch_dir};

/// Runs a sweep and returns the value of `metric` for each seed, in seed order.
fn sweep_metric_values(scenario: &str, seeds: u64, sets: &[&str], metric: &str) -> Vec<f64> {
    let name = sets.iter().flat_map(|set| set.split('=').next_back()).collect::<Vec<_>>().join("-");
    let out = scratch_dir(&format!("elections-{scenario}-{name}-{metric}"));
    let sets: String = sets.iter().map(|set| format!(" --set {set}")).collect();
    let line =
        format!("sweep {scenario} --seeds 0..{seeds} --jobs 2 --out {}{sets}", out.display());
    let mut lines = run_json(&line);
    let summary = lines.pop().expect("a summary");
    assert_eq!(summary["summary"]["failed"], 0, "{summary}");
    lines.iter().map(|l| l["measures"][metric].as_f64().expect("a leader was elected")).collect()
}

fn quantile(sorted: &[f64], fraction: f64) -> f64 {
    *util::statistics::quantile(sorted, (fraction * 1e6).round() as u64).expect("there are values")
}

fn mean(all: &[f64]) -> f64 {
    all.iter().sum::<f64>() / all.len() as f64
}

fn assert_near_published(label: &str, simulated: f64, published: f64, tolerance: f64) {
    let deviation = (simulated / published - 1.0).abs();
    assert!(
        deviation <= tolerance,
        "{label}: simulated {simulated:.1}, published {published}, {:.1}% off",
        deviation * 100.0
    );
}

/// Returns the probability of a split vote among `s` live servers out of `n`, with uniformly
/// distributed timeouts. `l` is the message latency as a fraction of the timeout range. A vote
/// splits if too many servers time out within `l` of the first.
fn split_vote_formula(n: u64, s: u64, l: f64) -> f64 {
    let choose = |k: u64| (1..=k).map(|i| (s - k + i) as f64 / i as f64).product::<f64>();
    let min_candidates = s - n / 2;
    (min_candidates..=s)
        .map(|k| choose(k) * l.powi(k as i32) * (1.0 - l).powi((s - k) as i32))
        .sum()
}

#[test]
fn closed_form_matches_the_dissertation() {
    for (n, s, l, percent) in [
        (5, 4, 0.01, 0.06),
        (5, 4, 0.1, 5.2),
        (5, 4, 0.2, 18.1),
        (5, 3, 0.2, 48.8),
        (9, 7, 0.2, 14.8),
        (9, 6, 0.2, 34.5),
        (9, 5, 0.2, 67.2),
    ] {
        let computed = split_vote_formula(n, s, l) * 100.0;
        assert!((computed - percent).abs() < 0.06, "{n} {s} {l}: {computed}");
    }
}

/// Uses timeouts of 1 to 2 s, 1 ms ticks with random phases, and a constant message latency. A
/// first term without a winner counts as a split vote.
#[test]
#[ignore = "slow tier"]
fn split_vote_rate_matches_the_closed_form() {
    for (latency, l) in [("10ms", 0.01), ("100ms", 0.1), ("200ms", 0.2)] {
        let latency = format!("profile.link_latency.value={latency}..{latency}");
        let sets =
            [latency.as_str(), "cluster.config.election_timeout=1s..2s", "workload.0.lasts=3s"];
        let all = sweep_metric_values("cold_start_elects", 800, &sets, "elections_split");
        let seeds = all.len() as f64;
        let probability = split_vote_formula(5, 4, l);
        let split_seeds = all.iter().filter(|terms| **terms > 0.0).count() as f64;
        let std_error = (seeds * probability * (1.0 - probability)).sqrt();
        let deviation = (split_seeds - seeds * probability).abs();
        assert!(
            deviation <= 3.0 * std_error + 1.0,
            "{l}: {split_seeds} of {seeds}, expected {}",
            seeds * probability
        );
    }
}

#[test]
#[ignore = "slow tier"]
fn four_of_five_servers_with_equal_logs_match_availsim() {
    // The 90th percentile is close to the split votes: with 1,500 seeds it ranges from 540 to 680 ms.
    let mut all = sweep_metric_values("cold_start_elects", 6000, &[], "election_won");
    assert_near_published("mean", mean(&all), 469.0, 0.03);
    all.sort_by(f64::total_cmp);
    for (fraction, published) in [(0.1, 379.0), (0.5, 423.0), (0.9, 562.0), (0.95, 814.0)] {
        assert_near_published(
            &format!("p{}", fraction * 100.0),
            quantile(&all, fraction),
            published,
            0.08,
        );
    }
}

#[test]
#[ignore = "slow tier"]
fn wide_timeout_ranges_match_figure_16() {
    for (range, published) in
        [("100ms..200ms", [85.0, 120.0, 166.0]), ("150ms..300ms", [125.0, 171.0, 244.0])]
    {
        let set = format!("cluster.config.election_timeout={range}");
        let mut all =
            sweep_metric_values("leader_crash_elects", 500, &[set.as_str()], "election_heard");
        all.sort_by(f64::total_cmp);
        for (fraction, published) in [0.1, 0.5, 0.9].into_iter().zip(published) {
            assert_near_published(
                &format!("{range} p{}", fraction * 100.0),
                quantile(&all, fraction),
                published,
                0.1,
            );
        }
    }
}

/// A candidate that cannot win delays the others more with the Raft library's timer rule than with
/// the paper's.
#[test]
#[ignore = "slow tier"]
fn rejected_vote_request_costs_less_if_it_does_not_reset_the_timer() {
    let mean_election_time = |restarts: &str| {
        let restarts = format!("cluster.config.timer_restarts={restarts}");
        let sets = ["cluster.config.logs=different", restarts.as_str()];
        mean(&sweep_metric_values("cold_start_elects", 300, &sets, "election_won"))
    };
    let library = mean_election_time("new_term");
    let paper = mean_election_time("vote_granted");
    assert!(library > paper * 1.1, "{library} and {paper}");
}

/// Returns three times of the last election, in microseconds: when the first vote request reached
/// another node, when the candidate's own vote counted, and when it became leader.
fn election_milestones_us(seed: u64, request: &str) -> [u64; 3] {
    let line = format!(
        "run leader_crash_elects --seed {seed} --trace full --no-cure --set \
         cluster.config.vote_request={request} --set cluster.config.logs=same"
    );
    let output = run_wavetank(&line.split_whitespace().collect::<Vec<_>>());
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    // `    0.412 003  raft  n2 leader   . L . . .   term 3, last index 2`
    let lines: Vec<(u64, Vec<&str>)> = text
        .lines()
        .filter(|l| l.contains("  raft  "))
        .map(|l| {
            let words: Vec<&str> = l.trim_start_matches(['!', ' ']).split_whitespace().collect();
            let digits: String = words[..2].concat().replace('.', "");
            (digits.parse().expect("a time"), words[3..].to_vec())
        })
        .collect();
    let time_of = |host: Option<&str>, prefix: &[&str], term: &str| {
        let is_match = |w: &[&str]| {
            let mut rest = w[1..].iter();
            host.is_none_or(|h| w[0] == h)
                && prefix.iter().all(|word| rest.next() == Some(word))
                && w.windows(2).any(|p| p[0] == "term" && p[1].trim_end_matches(',') == term)
        };
        lines
            .iter()
            .find(|(_, words)| is_match(words))
            .map(|(at, _)| *at)
            .expect("the event is in the trace")
    };
    let elected =
        lines.iter().rfind(|(_, w)| w.get(1) == Some(&"leader")).expect("a leader was elected");
    let host = elected.1[0];
    let term = elected.1.windows(2).find(|p| p[0] == "term").expect("a term")[1];
    let term = term.trim_end_matches(',');
    [
        time_of(None, &["follower"], term),
        time_of(Some(host), &["votes", "for", host], term),
        elected.0,
    ]
}

#[test]
fn candidate_may_request_votes_before_its_own_is_durable_but_leads_only_after() {
    for seed in 0..8 {
        let [requested, voted, elected] = election_milestones_us(seed, "at_once");
        assert!(
            requested < voted && voted <= elected,
            "seed {seed}: {requested} {voted} {elected}"
        );
        let [requested, voted, elected] = election_milestones_us(seed, "durable");
        assert!(
            voted <= requested && requested < elected,
            "seed {seed}: {requested} {voted} {elected}"
        );
    }
}
