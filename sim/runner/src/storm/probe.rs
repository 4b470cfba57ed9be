//! Finds out whether a server handles deletes and large values, in short runs without faults. A server
//! that was never meant to would otherwise fail every seed.

use host::unit::{Size, show_size};
use seed::evidence::NoteKind;
use seed::outcome::{FailureClass, Outcome, OutcomeWithEvidence, Verdict};
use seed::run::Options;

use crate::costs::COSTS_KEY;
use crate::error::Error;
use crate::internal::run_seed_with_evidence;
use crate::session::Session;
use seed::internal::charges_computation;

/// The sizes that are tried, largest first.
const VALUE_SIZES: [u64; 5] = [128 << 10, 16 << 10, 4 << 10, 1 << 10, 100];
/// The most deletes that a seed has among its writes.
const DELETES: &str = "40%";
/// The writes of a probe. A value is sent many times, because how the network splits it varies.
const WRITE_COUNT: u64 = 32;
/// A server that stores this many of the largest values handles them, even if it fails later.
const FEW_WRITES: u64 = 4;
/// When the load starts, in seconds. The second is for a server that is not ready at the first.
const DELAYS_S: [u64; 2] = [2, 12];

/// The probe asks only whether the server understands the requests, and leaves bugs in overwriting to
/// the test.
const PROBE_SETTINGS: [(&str, &str); 8] = [
    ("swarm.kinds_off", "100%"),
    ("workload.0.swarm", "off"),
    ("workload.0.keys", "0"),
    ("workload.0.reads", "0%"),
    ("check.final_fault", "none"),
    ("check.service_recovers", "off"),
    ("check.service_healthy", "off"),
    ("check.bounds", ""),
];

type Settings = Vec<(String, String)>;

/// What a server handles besides small puts and gets.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ServerAbilities {
    deletes: bool,
    value_size: u64,
}

impl ServerAbilities {
    /// The keys of `wire_put`.
    pub fn settings(self) -> [(&'static str, String); 2] {
        let deletes = if self.deletes { DELETES } else { "0%" };
        [("deletes", deletes.into()), ("value_size", show_size(Size(self.value_size)))]
    }
}

/// What the probes of a server have found.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct ProbeReport {
    pub(super) abilities: ServerAbilities,
    /// A sentence for each thing that the clients leave out.
    pub omissions: Vec<String>,
    /// The settings with which seed 0 fails, if a probe has found a bug and not just a limit.
    pub failing_settings: Option<Settings>,
}

#[derive(Clone, Copy)]
struct Probe {
    abilities: ServerAbilities,
    write_count: u64,
    delay_s: u64,
}

impl Probe {
    fn with(self, deletes: bool, value_size: u64) -> Probe {
        Probe { abilities: ServerAbilities { deletes, value_size }, ..self }
    }

    fn settings(self) -> Settings {
        let load =
            [("count", self.write_count.to_string()), ("delay", format!("{}s", self.delay_s))];
        let load = load.into_iter().chain(self.abilities.settings());
        let mut settings = PROBE_SETTINGS.map(|(key, value)| (key.into(), value.into())).to_vec();
        settings.push(("duration".into(), format!("{}s", self.delay_s + 10)));
        settings.extend(load.map(|(key, value)| (format!("workload.0.{key}"), value)));
        settings
    }
}

fn unsuccessful_count(outcome: &Outcome) -> u64 {
    let metrics = ["failures", "unknowns", "unfinished"].map(|name| outcome.measure(name));
    metrics.iter().flatten().map(|metric| metric.value).sum()
}

/// Says what went wrong, unless the run passed with at most `tolerated` unsuccessful requests.
fn describe_problem(run: &OutcomeWithEvidence, tolerated: u64) -> Option<String> {
    let outcome = &run.outcome;
    let violation = outcome.violations.first().map(|it| &it.text);
    if violation.is_none()
        && outcome.verdict == Verdict::Pass
        && unsuccessful_count(outcome) <= tolerated
    {
        return None;
    }
    // If no request succeeded, this says whether the server exited.
    let mistake = run.evidence.test_mistake.as_ref().map(|it| &it.text);
    let reason = violation.or(crash_note(run)).or(mistake).and_then(|text| text.lines().next());
    let reason = reason.unwrap_or("the server refused them or did not answer");
    Some(crate::text::truncate_with_ellipsis(reason, 200))
}

fn crash_note(run: &OutcomeWithEvidence) -> Option<&String> {
    let note = run.evidence.notes.iter().find(|note| note.kind == NoteKind::Crash);
    note.map(|note| &note.text)
}

/// Probes the server of a storm's scenario.
pub(super) fn probe_server(
    session: &Session,
    scenario: &str,
    user_settings: &[(String, String)],
) -> Result<ProbeReport, Error> {
    let mut crash_settings = None;
    // Every shard must get the same scenario, and a probe that has failed must fail again.
    let is_charged = charges_computation(&*session.load_scenario(scenario, user_settings)?);
    let uncharged = [("computation", "ignored"), (COSTS_KEY, "")]
        .map(|(key, value)| (key.into(), value.into()));
    let uncharged: &[(String, String)] = if is_charged { &uncharged } else { &[] };
    let mut report = find_abilities(user_settings, |probe| {
        let scenario = session
            .load_scenario(scenario, &[user_settings, &probe.settings(), uncharged].concat())?;
        let run = run_seed_with_evidence(session, &scenario, &Options::seed(0), "")?;
        // A server may refuse or misread a request that it was not written for, but a crash is a bug.
        // A later probe is a simpler one.
        if run.outcome.verdict == Verdict::Fail && crash_note(&run).is_some() {
            crash_settings = Some(probe.settings());
        }
        Ok(run)
    })?;
    report.failing_settings = crash_settings.or(report.failing_settings);
    report.failing_settings.iter_mut().for_each(|settings| settings.extend_from_slice(uncharged));
    Ok(report)
}

fn find_abilities(
    user_settings: &[(String, String)],
    mut run: impl FnMut(Probe) -> Result<OutcomeWithEvidence, Error>,
) -> Result<ProbeReport, Error> {
    let mut report = ProbeReport::default();
    let mut probe =
        Probe { abilities: report.abilities, write_count: WRITE_COUNT, delay_s: DELAYS_S[0] };
    // What the user has set overrides the result, and may rule out what a probe would send.
    let is_set = |name| user_settings.iter().any(|(key, _)| key.rsplit('.').next() == Some(name));
    let tries_deletes = !is_set("deletes");
    let value_sizes: &[u64] = if is_set("value_size") { &[] } else { &VALUE_SIZES };
    if !tries_deletes && value_sizes.is_empty() {
        return Ok(report);
    }
    let all = probe.with(tries_deletes, value_sizes.first().copied().unwrap_or(0));
    if describe_problem(&run(all)?, 0).is_none() {
        return Ok(ProbeReport { abilities: all.abilities, ..report });
    }
    let mut plain = run(probe)?.outcome;
    if unsuccessful_count(&plain) > 0 && plain.violations.is_empty() {
        probe.delay_s = DELAYS_S[1];
        plain = run(probe)?.outcome;
    }
    if plain.verdict != Verdict::Pass {
        let text = "deletes and larger values, because a probe with small values did not pass";
        return Ok(ProbeReport { omissions: vec![text.into()], ..report });
    }
    // A replica may refuse every write.
    let tolerated = unsuccessful_count(&plain);
    if tries_deletes {
        match describe_problem(&run(probe.with(true, 0))?, tolerated) {
            None => report.abilities.deletes = true,
            Some(problem) => report.omissions.push(format!(
                "deletes (`--set deletes={DELETES}` sends them), which the probe ruled out: {problem}"
            )),
        }
    }
    let mut smallest_failure = None;
    for &value_size in value_sizes {
        let tried = probe.with(false, value_size);
        let result = run(tried)?;
        let is_bug = value_size == VALUE_SIZES[0]
            && matches!(result.outcome.class, Some(FailureClass::Safety | FailureClass::Panic))
            && describe_problem(&run(Probe { write_count: FEW_WRITES, ..tried })?, 0).is_none();
        report.failing_settings = is_bug.then(|| tried.settings());
        let Some(problem) = describe_problem(&result, tolerated).filter(|_| !is_bug) else {
            report.abilities.value_size = value_size;
            break;
        };
        let size = show_size(Size(value_size));
        smallest_failure = Some(format!(
            "values of {size} and more (`--set value_size={size}` sends them), which the probe ruled out: \
             {problem}"
        ));
    }
    report.omissions.extend(smallest_failure);
    Ok(report)
}
