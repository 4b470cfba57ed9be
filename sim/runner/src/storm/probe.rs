//! Finds out whether a server handles deletes, large values, many connections and appends, in short runs
//! without faults. A server that was never meant to would otherwise fail every seed.

use host::unit::{Size, show_size};
use seed::evidence::NoteKind;
use seed::internal::ENDLESS_LOOP;
use seed::outcome::{FailureClass, Outcome, OutcomeWithEvidence, Verdict};
use seed::run::Options;

use super::timing::ServiceTiming;
use crate::error::Error;
use crate::internal::run_seed_with_evidence;
use crate::session::Session;

/// The sizes that are tried, largest first.
const VALUE_SIZES: [u64; 5] = [128 << 10, 16 << 10, 4 << 10, 1 << 10, 100];
/// The most deletes that a seed has among its writes.
const DELETES: &str = "40%";
/// The writes of a probe. A value is sent many times, because how the network splits it varies.
const WRITE_COUNT: u64 = 32;
/// A server that stores this many of the largest values handles them, even if it fails later.
const FEW_WRITES: u64 = 4;
/// The Redis commands that show a write that is applied twice, the better one first.
const CREATE_COMMANDS: [&str; 2] = ["append", "incr"];
/// When the load starts, in seconds. The second is for a server that is not ready at the first.
const DELAYS_S: [u64; 2] = [2, 12];

/// The probe asks only whether the server understands the requests, and leaves bugs in overwriting to
/// the test.
const PROBE_SETTINGS: [(&str, &str); 10] = [
    ("swarm.kinds_off", "100%"),
    ("workload.0.swarm", "off"),
    ("workload.0.keys", "0"),
    ("workload.0.reads", "0%"),
    ("workload.0.shared", "0%"),
    ("check.final_fault", "none"),
    ("check.service_recovers", "off"),
    ("check.majority_serves", "off"),
    ("check.service_healthy", "off"),
    ("check.bounds", ""),
];

type Settings = Vec<(String, String)>;

/// What a server handles besides small puts and gets.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ServerAbilities {
    deletes: bool,
    value_size: u64,
    /// The requests in flight of each client, if more than one.
    in_flight: Option<u64>,
    create_with: Option<&'static str>,
    /// Whether the server is quiet without requests, so that a host that is not is in a loop.
    is_quiet_when_idle: bool,
}

/// What is worth probing for in a storm.
#[derive(Clone, Copy)]
pub(super) struct WantedAbilities {
    pub in_flight: u64,
    pub create_command: bool,
    pub loops: bool,
    /// Whether the probes meet the version under test. A bug of a previous one is only a limit.
    pub bugs: bool,
}

impl ServerAbilities {
    /// The keys of `wire_put`.
    pub fn settings(self) -> Vec<(&'static str, String)> {
        let deletes = if self.deletes { DELETES } else { "0%" };
        let mut keys =
            vec![("deletes", deletes.into()), ("value_size", show_size(Size(self.value_size)))];
        keys.extend(self.in_flight.map(|count| ("in_flight", count.to_string())));
        keys.extend(self.create_with.map(|command| ("create_with", command.into())));
        keys.extend(self.is_quiet_when_idle.then(|| ("finds_loops", "true".into())));
        keys
    }
}

/// What the probes of a server have found.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct ProbeReport {
    pub(super) abilities: ServerAbilities,
    pub(super) timing: ServiceTiming,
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
    doubts_deletes: bool,
}

impl Probe {
    const PLAIN: Probe = Probe {
        abilities: ServerAbilities {
            deletes: false,
            value_size: 0,
            in_flight: None,
            create_with: None,
            is_quiet_when_idle: false,
        },
        write_count: WRITE_COUNT,
        delay_s: DELAYS_S[0],
        doubts_deletes: false,
    };

    fn with(self, deletes: bool, value_size: u64) -> Probe {
        Probe { abilities: ServerAbilities { deletes, value_size, ..self.abilities }, ..self }
    }

    fn with_in_flight(self, in_flight: Option<u64>) -> Probe {
        Probe { abilities: ServerAbilities { in_flight, ..self.abilities }, ..self }
    }

    fn settings(self) -> Settings {
        let load =
            [("count", self.write_count.to_string()), ("delay", format!("{}s", self.delay_s))];
        let doubts = self.doubts_deletes.then(|| ("doubts_deletes", "true".into()));
        let load = load.into_iter().chain(self.abilities.settings()).chain(doubts);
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

/// The clients of a replica that refuses writes may be the last to finish, which makes a run vacuous.
fn has_passed(run: &OutcomeWithEvidence) -> bool {
    let count = |name| run.outcome.measure(name).map_or(0, |metric| metric.value);
    let has_answered_all =
        count("unknowns") + count("unfinished") == 0 && crash_note(run).is_none();
    let verdict = run.outcome.verdict;
    verdict == Verdict::Pass || verdict == Verdict::Vacuous && count("acks") > 0 && has_answered_all
}

/// Says what went wrong, unless the run passed with at most `tolerated` unsuccessful requests.
fn describe_problem(run: &OutcomeWithEvidence, tolerated: u64) -> Option<String> {
    let outcome = &run.outcome;
    let violation = outcome.violations.first().map(|it| &it.text);
    if violation.is_none() && has_passed(run) && unsuccessful_count(outcome) <= tolerated {
        return None;
    }
    // If no request succeeded, this says whether the server exited.
    let mistake = run.evidence.test_mistake.as_ref().map(|it| &it.text);
    let reason = violation.or(crash_note(run)).or(mistake).and_then(|text| text.lines().next());
    let reason = reason.unwrap_or("the server refused them or did not answer");
    Some(crate::text::truncate_with_ellipsis(reason, 200))
}

fn has_lost_write(run: &OutcomeWithEvidence) -> bool {
    run.evidence.violation_kind.as_ref().is_some_and(|kind| kind.code == "lost_write")
        && crash_note(run).is_none()
}

fn crash_note(run: &OutcomeWithEvidence) -> Option<&String> {
    let note = run.evidence.notes.iter().find(|note| note.kind == NoteKind::Crash);
    note.map(|note| &note.text)
}

/// Runs seed 0. Later settings override earlier ones.
fn run_probe(
    session: &Session,
    scenario: &str,
    settings: &[&[(String, String)]],
) -> Result<OutcomeWithEvidence, Error> {
    let scenario = session.load_scenario(scenario, &settings.concat())?;
    run_seed_with_evidence(session, &scenario, &Options::seed(0), "")
}

/// Probes the server of a storm's scenario.
pub(super) fn probe_server(
    session: &Session,
    scenario: &str,
    user_settings: &[(String, String)],
    uncharged: &[(String, String)],
    wanted: WantedAbilities,
) -> Result<ProbeReport, Error> {
    let mut crash_settings = None;
    let mut run = |probe: Probe| {
        let run = run_probe(session, scenario, &[user_settings, &probe.settings(), uncharged])?;
        // A server may refuse or misread a request that it was not written for, but a crash is a bug.
        // A later probe is a simpler one. An unknown command, or more connections than the user has
        // asked for, may be beyond what the server was meant to survive.
        let ServerAbilities { create_with, in_flight, .. } = probe.abilities;
        let is_ordinary = create_with.is_none() && in_flight.is_none() && !probe.doubts_deletes;
        if run.outcome.verdict == Verdict::Fail && crash_note(&run).is_some() && is_ordinary {
            crash_settings = Some(probe.settings());
        }
        Ok(run)
    };
    let (mut report, working) = find_abilities(user_settings, wanted, &mut run)?;
    if let Some(working) =
        working.filter(|_| wanted.create_command && !is_set(user_settings, "create_with"))
    {
        report.abilities.create_with = find_create_command(working, &mut run)?;
    }
    if let Some(working) = working.filter(|_| wanted.loops && !is_set(user_settings, "finds_loops"))
    {
        let abilities = ServerAbilities { is_quiet_when_idle: true, ..working.abilities };
        let probe = Probe { abilities, write_count: FEW_WRITES, ..working };
        let inspected = [("workload.0.reads", "25%"), ("check.service_recovers", "on")];
        let inspected = inspected.map(|(key, value)| (key.into(), value.into()));
        let settings = [user_settings, &probe.settings(), &inspected, uncharged];
        let run = run_probe(session, scenario, &settings)?;
        if run.evidence.violation_kind.is_some_and(|kind| kind.code == ENDLESS_LOOP) {
            let text = "the search for endless loops, because a host keeps renaming files without any fault";
            report.omissions.push(text.into());
        } else {
            report.abilities.is_quiet_when_idle = true;
        }
    }
    let crash_settings = crash_settings.filter(|_| wanted.bugs && !is_load_given(user_settings));
    report.failing_settings = crash_settings.or(report.failing_settings);
    report.failing_settings.iter_mut().for_each(|settings| settings.extend_from_slice(uncharged));
    Ok(report)
}

/// The other probes have met only the previous version. The seeds send the new one what that handles,
/// but few of them reach the limits. Adds what it finds to `report`.
pub(super) fn probe_new_version(
    session: &Session,
    scenario: &str,
    user_settings: &[(String, String)],
    new_version: &[(String, String)],
    wanted: WantedAbilities,
    report: &mut ProbeReport,
) -> Result<(), Error> {
    if is_load_given(user_settings) || report.failing_settings.is_some() {
        return Ok(());
    }
    let run = |probe: Probe| {
        run_probe(session, scenario, &[user_settings, &probe.settings(), new_version])
    };
    for delay_s in DELAYS_S {
        let plain = Probe { delay_s, ..Probe::PLAIN };
        // The new version may start slowly, or only on the data of the previous one.
        let plain_run = run(plain)?;
        if !has_passed(&plain_run) {
            continue;
        }
        let probe = plain.with(report.abilities.deletes, report.abilities.value_size);
        let result = run(probe)?;
        if matches!(result.outcome.class, Some(FailureClass::Safety | FailureClass::Panic)) {
            report.failing_settings = Some([&probe.settings(), new_version].concat());
            return Ok(());
        }
        let problem = describe_problem(&result, unsuccessful_count(&plain_run.outcome));
        let is_complete = report.abilities.deletes && report.abilities.value_size == VALUE_SIZES[0];
        if problem.is_some() || !is_complete {
            // A bug that both versions have must fail as it does without an upgrade.
            let wanted =
                WantedAbilities { create_command: false, loops: false, bugs: true, ..wanted };
            let own = probe_server(session, scenario, user_settings, new_version, wanted)?;
            report.failing_settings = own.failing_settings;
        }
        report.omissions.extend(problem.map(|problem| {
            format!(
                "a verdict on the new version's probe. The seeds send the deletes and values that the \
                 previous version handles, but in the probe of the new one, {problem}"
            )
        }));
        return Ok(());
    }
    let text =
        "the probe of the new version, because it did not serve small values on an empty disk";
    report.omissions.push(text.into());
    Ok(())
}

/// Setting both is the way to test a server that fails in a probe.
fn is_load_given(user_settings: &[(String, String)]) -> bool {
    is_set(user_settings, "deletes") && is_set(user_settings, "value_size")
}

/// What the user has set overrides the result, and may rule out what a probe would send.
pub(super) fn is_set(user_settings: &[(String, String)], name: &str) -> bool {
    user_settings.iter().any(|(key, _)| key.rsplit('.').next() == Some(name))
}

/// A command counts if a write of it is acknowledged, and is read back as it should be.
fn find_create_command(
    working: Probe,
    mut run: impl FnMut(Probe) -> Result<OutcomeWithEvidence, Error>,
) -> Result<Option<&'static str>, Error> {
    for command in CREATE_COMMANDS {
        let abilities = ServerAbilities { create_with: Some(command), ..working.abilities };
        let probe = Probe { abilities, write_count: 2 * FEW_WRITES, ..working };
        if has_passed(&run(probe)?) {
            return Ok(Some(command));
        }
    }
    Ok(None)
}

/// Also returns the plainest probe, if the server is known to pass it.
fn find_abilities(
    user_settings: &[(String, String)],
    wanted: WantedAbilities,
    mut run: impl FnMut(Probe) -> Result<OutcomeWithEvidence, Error>,
) -> Result<(ProbeReport, Option<Probe>), Error> {
    let mut report = ProbeReport::default();
    let mut probe = Probe::PLAIN;
    let tries_deletes = !is_set(user_settings, "deletes");
    let value_sizes: &[u64] = if is_set(user_settings, "value_size") { &[] } else { &VALUE_SIZES };
    let in_flight = (!is_set(user_settings, "in_flight")).then_some(wanted.in_flight);
    let all = probe
        .with(tries_deletes, value_sizes.first().copied().unwrap_or(0))
        .with_in_flight(in_flight);
    let first = run(all)?;
    if describe_problem(&first, 0).is_none() {
        return Ok((ProbeReport { abilities: all.abilities, ..report }, Some(probe)));
    }
    if in_flight.is_some() && crash_note(&first).is_some() {
        // This shows whether the crash counts as a bug.
        run(all.with_in_flight(None))?;
    }
    let mut plain = run(probe)?;
    if unsuccessful_count(&plain.outcome) > 0 && plain.outcome.violations.is_empty() {
        probe.delay_s = DELAYS_S[1];
        plain = run(probe)?;
    }
    if !has_passed(&plain) {
        let text = "deletes, larger values and all else that a probe confirms, because a probe with small values did not pass";
        return Ok((ProbeReport { omissions: vec![text.into()], ..report }, None));
    }
    // A replica may refuse every write.
    let tolerated = unsuccessful_count(&plain.outcome);
    if tries_deletes {
        let result = run(probe.with(true, 0))?;
        // A server without deletes may seem to acknowledge one. It has a bug if it tells a delete
        // from an unknown command, and then serves the key again.
        let doubting = Probe { doubts_deletes: true, ..probe.with(true, 0) };
        if wanted.bugs && has_lost_write(&result) && has_lost_write(&run(doubting)?) {
            report.failing_settings = Some(doubting.settings());
        }
        match describe_problem(&result, tolerated).filter(|_| report.failing_settings.is_none()) {
            None => report.abilities.deletes = true,
            Some(problem) => report.omissions.push(format!(
                "deletes (`--set deletes={DELETES}` sends them), which the probe ruled out: {problem}"
            )),
        }
    }
    if let Some(count) = in_flight {
        match describe_problem(&run(probe.with_in_flight(in_flight))?, tolerated) {
            None => report.abilities.in_flight = in_flight,
            Some(problem) => report.omissions.push(format!(
                "several connections for each client (`--set in_flight={count}` opens them), which the probe ruled out: {problem}"
            )),
        }
    }
    let mut smallest_failure = None;
    for &value_size in value_sizes {
        let tried = probe.with(false, value_size);
        let result = run(tried)?;
        let is_bug = wanted.bugs
            && value_size == VALUE_SIZES[0]
            && matches!(result.outcome.class, Some(FailureClass::Safety | FailureClass::Panic))
            && describe_problem(&run(Probe { write_count: FEW_WRITES, ..tried })?, 0).is_none();
        report.failing_settings = report.failing_settings.or(is_bug.then(|| tried.settings()));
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
    Ok((report, Some(probe)))
}
