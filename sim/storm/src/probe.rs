//! Finds out whether a server handles deletes, large values, many connections and appends, in short runs
//! without faults. The load omits what it refuses. Anything worse fails the storm.

use host::unit::{Size, show_size};
use record::evidence::NoteKind;
use runner::error::Error;
use runner::session::Session;
use seed::outcome::{FailureClass, Outcome, Verdict};
use seed::run::{Hooks, Options, run_seed};
use seed::service::ENDLESS_LOOP;

use super::timing::ServiceTiming;

/// The sizes that are tried, largest first.
const VALUE_SIZES: [u64; 5] = [128 << 10, 16 << 10, 4 << 10, 1 << 10, 100];
/// The most deletes that a seed has among its writes.
const DELETES: &str = "40%";
/// The writes of a probe. A value is sent many times, because how the network splits it varies.
const WRITE_COUNT: u64 = 40;
/// The writes of a probe for which that does not matter.
const FEW_WRITES: u64 = 4;
/// The Redis commands that show a write that is applied twice, the better one first.
const CREATE_COMMANDS: [&str; 2] = ["append", "incr"];
/// When the load starts, in seconds. The second is for a server that is not ready at the first.
const DELAYS_S: [u64; 2] = [2, 12];

const WITHOUT_FAULTS: [(&str, &str); 2] =
    [("swarm.kinds_off", "100%"), ("check.final_fault", "none")];
const PROBE_SETTINGS: [(&str, &str); 6] = [
    ("workload.0.swarm", "off"),
    ("workload.0.reads", "0%"),
    ("workload.0.shared", "0%"),
    ("workload.0.doubts_deletes", "on"),
    ("check.majority_serves", "off"),
    ("check.bounds", ""),
];

type Settings = Vec<(String, String)>;

fn to_settings(pairs: &[(&str, &str)]) -> Settings {
    pairs.iter().map(|&(key, value)| (key.into(), value.into())).collect()
}

/// What a server handles besides small puts and gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

    /// The arguments of `--set` that keep clients from sending these, to a server that handles `safe`.
    fn opt_out(self, safe: ServerAbilities) -> String {
        let value_size = if safe.value_size < self.value_size { safe.value_size } else { 0 };
        let settings = [
            self.deletes.then(|| "deletes=0%".into()),
            (self.value_size > 0).then(|| format!("value_size={}", show_size(Size(value_size)))),
            self.in_flight.map(|_| "in_flight=1".into()),
            self.create_with.map(|_| "create_with=set".into()),
        ];
        Vec::from_iter(settings.into_iter().flatten()).join(" ")
    }
}

/// What the probes of a server have found.
#[derive(Clone, Debug, Default)]
pub struct ProbeReport {
    pub(super) abilities: ServerAbilities,
    pub(super) timing: ServiceTiming,
    /// A sentence for each thing that the clients leave out.
    pub omissions: Vec<String>,
    /// Set if a probe has seen harm, and not just a refusal.
    pub failure: Option<ProbeFailure>,
}

/// A probe that fails.
#[derive(Clone, Debug)]
pub struct ProbeFailure {
    /// The settings with which seed 0 is that probe.
    pub settings: Settings,
    /// The arguments of `--set` for a server that is not meant for its load. Empty for small puts.
    pub opt_out: String,
    run: Outcome,
}

impl ProbeFailure {
    /// Whether `seed` of the storm's own scenario has this failure. Only small puts are in every
    /// seed's load. The storm then needs no probe to fail, and its failures can be known ones.
    pub fn is_shown_by(
        &self,
        session: &Session,
        scenario: &str,
        settings: &[(String, String)],
        seed: u64,
    ) -> Result<bool, Error> {
        if !self.opt_out.is_empty() {
            return Ok(false);
        }
        let fails_with = |extra: Settings| -> Result<bool, Error> {
            let scenario = session.load_scenario(scenario, &[settings, &extra].concat())?;
            let run =
                run_seed(&scenario, session.registry, &Options::seed(seed), Hooks::default())?;
            Ok(run.fails_like(&self.run))
        };
        // A failure that needs a fault is another bug, which may be a known one.
        Ok(fails_with(to_settings(&WITHOUT_FAULTS))? && fails_with(Vec::new())?)
    }
}

#[derive(Clone, Copy)]
struct Probe {
    abilities: ServerAbilities,
    write_count: u64,
    delay_s: u64,
    /// Only a refusal is tried on keys that exist. Other bugs in overwriting are for the seeds to find.
    overwrites: bool,
    /// Whether new clients must be served afterwards.
    checks_recovery: bool,
    /// Whether each request must be answered or refused.
    checks_errors: bool,
}

impl Probe {
    fn plain(delay_s: u64) -> Probe {
        let abilities = ServerAbilities::default();
        Probe {
            abilities,
            write_count: WRITE_COUNT,
            delay_s,
            overwrites: false,
            checks_recovery: false,
            checks_errors: false,
        }
    }

    fn settings(self) -> Settings {
        let load = [
            ("keys", u8::from(self.overwrites).to_string()),
            ("count", self.write_count.to_string()),
            ("delay", format!("{}s", self.delay_s)),
        ];
        // The search for loops reads from each host.
        let reads = self.abilities.is_quiet_when_idle.then(|| ("reads", "25%".into()));
        let load = load.into_iter().chain(self.abilities.settings()).chain(reads);
        let mut settings = [to_settings(&WITHOUT_FAULTS), to_settings(&PROBE_SETTINGS)].concat();
        settings.push(("check.service_recovers".into(), self.checks_recovery.to_string()));
        settings.push(("check.service_healthy".into(), self.checks_errors.to_string()));
        settings.push(("duration".into(), format!("{}s", self.delay_s + 10)));
        settings.extend(load.map(|(key, value)| (format!("workload.0.{key}"), value)));
        settings
    }
}

fn count(outcome: &Outcome, metrics: &[&str]) -> u64 {
    metrics.iter().filter_map(|name| outcome.measure(name)).map(|metric| metric.value).sum()
}

fn unsuccessful_count(run: &Outcome) -> u64 {
    count(run, &["failures", "unknowns", "unfinished"])
}

fn has_answered_all(run: &Outcome) -> bool {
    count(run, &["unknowns", "unfinished"]) == 0 && crash_note(run).is_none()
}

/// The clients of a replica that refuses writes may be the last to finish, which makes a run vacuous.
fn has_passed(run: &Outcome) -> bool {
    match run.verdict {
        Verdict::Vacuous => count(run, &["acks"]) > 0 && has_answered_all(run),
        verdict => verdict == Verdict::Pass,
    }
}

fn is_in_loop(run: &Outcome) -> bool {
    run.evidence.violation_kind.as_ref().is_some_and(|kind| kind.code == ENDLESS_LOOP)
}

/// Says what went wrong, unless the run passed with at most `tolerated` unsuccessful requests.
fn describe_problem(run: &Outcome, tolerated: u64) -> Option<String> {
    let violation = run.violations.first().map(|it| &it.text);
    if violation.is_none() && has_passed(run) && unsuccessful_count(run) <= tolerated {
        return None;
    }
    // If no request succeeded, this says whether the server exited.
    let mistake = run.evidence.test_mistake.as_ref().map(|it| &it.text);
    let reason = violation.or(crash_note(run)).or(mistake).and_then(|text| text.lines().next());
    let reason = reason.unwrap_or("the server refused them or did not answer");
    Some(runner::text::truncate_with_ellipsis(reason, 200))
}

fn crash_note(run: &Outcome) -> Option<&String> {
    let note = run.evidence.notes.iter().find(|note| note.kind == NoteKind::Crash);
    note.map(|note| &note.text)
}

/// What the user has set overrides the result, and may rule out what a probe would send.
pub(super) fn is_set(user_settings: &[(String, String)], name: &str) -> bool {
    user_settings.iter().any(|(key, _)| key.rsplit('.').next() == Some(name))
}

/// Probes one version of the server of a storm's scenario.
pub(super) struct Prober<'a> {
    pub session: &'a Session,
    pub scenario: &'a str,
    pub user_settings: &'a [(String, String)],
    /// Settings that override those of the user and of the probes.
    pub overrides: &'a [(String, String)],
    pub wanted: WantedAbilities,
}

/// What the probes so far have shown.
#[derive(Default)]
struct Findings {
    report: ProbeReport,
    /// The last probe that has seen harm. Later probes are simpler.
    harmful: Option<(Probe, Outcome)>,
    /// The requests that fail even with small puts, as at a replica.
    tolerated: u64,
    /// Whether each small put is answered or refused.
    answers_small_puts: bool,
}

impl Prober<'_> {
    pub(crate) fn probe_server(&self) -> Result<ProbeReport, Error> {
        let mut findings = Findings::default();
        if let Some(plain) = self.find_basic_abilities(&mut findings)?
            && !(self.wanted.bugs && findings.harmful.is_some())
        {
            self.find_create_command(plain, &mut findings)?;
            self.find_out_if_quiet(plain, &mut findings)?;
        }
        let Findings { mut report, harmful, .. } = findings;
        if let Some((probe, run)) = harmful.filter(|_| self.wanted.bugs) {
            let settings = [&probe.settings(), self.overrides].concat();
            let opt_out = probe.abilities.opt_out(report.abilities);
            report.failure = Some(ProbeFailure { settings, opt_out, run });
            report.omissions.clear();
            // Any other load in the scenario would make its seed 0 another run than the probe.
            report.abilities = probe.abilities;
        }
        Ok(report)
    }

    /// `report` is that of the previous version, and chooses the load. Adds what the new one shows.
    pub(crate) fn probe_new_version(&self, report: &mut ProbeReport) -> Result<(), Error> {
        for delay_s in DELAYS_S {
            // The new version may start slowly, or only on the data of the previous one.
            let plain = self.run(Probe::plain(delay_s), &mut Findings::default())?;
            if has_passed(&plain)
                || matches!(plain.class, Some(FailureClass::Safety | FailureClass::Panic))
            {
                let ProbeReport { abilities: new, failure, .. } = self.probe_server()?;
                let old = report.abilities;
                if failure.is_some() {
                    report.omissions.clear();
                    report.abilities = new;
                } else if new.value_size < old.value_size || old.deletes && !new.deletes {
                    let text = "a verdict on the deletes or values that only the new version refuses; the seeds send them";
                    report.omissions.push(text.into());
                }
                report.failure = failure;
                return Ok(());
            }
        }
        let text =
            "the probe of the new version, because it did not serve small values on an empty disk";
        report.omissions.push(text.into());
        Ok(())
    }

    fn is_set(&self, name: &str) -> bool {
        is_set(self.user_settings, name)
    }

    /// Runs seed 0, and records any harm.
    fn run(&self, probe: Probe, findings: &mut Findings) -> Result<Outcome, Error> {
        let settings = [self.user_settings, &probe.settings(), self.overrides].concat();
        let scenario = self.session.load_scenario(self.scenario, &settings)?;
        let run = run_seed(&scenario, self.session.registry, &Options::seed(0), Hooks::default())?;
        // With both settings and nothing else to find out, the seeds themselves send this load.
        let is_load_given = self.is_set("deletes")
            && self.is_set("value_size")
            && probe.abilities.opt_out(probe.abilities).is_empty();
        if run.verdict == Verdict::Fail && !is_in_loop(&run) && !is_load_given {
            findings.harmful = Some((probe, run.clone()));
        }
        Ok(run)
    }

    /// Returns why the server does not handle `probe`, if it does not.
    fn try_ability(&self, probe: Probe, findings: &mut Findings) -> Result<Option<String>, Error> {
        let run = self.run(probe, findings)?;
        let problem = describe_problem(&run, findings.tolerated);
        let (overwrites, checks_recovery) =
            (probe.abilities.value_size > 0, !has_answered_all(&run));
        // It is a refusal only if the old value and the service are intact.
        if problem.is_some() && run.verdict != Verdict::Fail && (overwrites || checks_recovery) {
            let checks_errors = checks_recovery && findings.answers_small_puts;
            // Errors count only once the load is under way, so each connection needs enough requests.
            let write_count = probe.write_count * probe.abilities.in_flight.unwrap_or(1);
            let probe = Probe { write_count, overwrites, checks_recovery, checks_errors, ..probe };
            self.run(probe, findings)?;
        }
        Ok(problem)
    }

    /// Returns the plainest probe, if the server is known to pass it.
    fn find_basic_abilities(&self, findings: &mut Findings) -> Result<Option<Probe>, Error> {
        let none = ServerAbilities::default();
        let mut plain = Probe::plain(DELAYS_S[0]);
        let value_sizes: &[u64] = if self.is_set("value_size") { &[] } else { &VALUE_SIZES };
        let all = ServerAbilities {
            deletes: !self.is_set("deletes"),
            value_size: value_sizes.first().copied().unwrap_or(0),
            in_flight: (!self.is_set("in_flight")).then_some(self.wanted.in_flight),
            ..none
        };
        if describe_problem(&self.run(Probe { abilities: all, ..plain }, findings)?, 0).is_none() {
            findings.report.abilities = all;
            return Ok(Some(plain));
        }
        let mut plain_run = self.run(plain, findings)?;
        if unsuccessful_count(&plain_run) > 0 && plain_run.violations.is_empty() {
            plain.delay_s = DELAYS_S[1];
            plain_run = self.run(plain, findings)?;
        }
        if !has_passed(&plain_run) {
            // What fails with small puts says nothing about the other requests.
            findings
                .harmful
                .take_if(|(it, _)| it.abilities != none && plain_run.verdict == Verdict::Fail);
            let text = "deletes, larger values and all else that a probe confirms, because a probe with small values did not pass";
            findings.report.omissions.push(text.into());
            return Ok(None);
        }
        findings.tolerated = unsuccessful_count(&plain_run);
        findings.answers_small_puts = has_answered_all(&plain_run);
        let with = |abilities| Probe { abilities, ..plain };
        if all.deletes {
            match self.try_ability(with(ServerAbilities { deletes: true, ..none }), findings)? {
                None => findings.report.abilities.deletes = true,
                Some(problem) => findings.report.omissions.push(format!(
                    "deletes (`--set deletes={DELETES}` sends them), which the probe ruled out: {problem}"
                )),
            }
        }
        if let in_flight @ Some(count) = all.in_flight {
            match self.try_ability(with(ServerAbilities { in_flight, ..none }), findings)? {
                None => findings.report.abilities.in_flight = in_flight,
                Some(problem) => findings.report.omissions.push(format!(
                    "several connections for each client (`--set in_flight={count}` opens them), which the probe ruled out: {problem}"
                )),
            }
        }
        let mut smallest_failure = None;
        for &value_size in value_sizes {
            let probe = with(ServerAbilities { value_size, ..none });
            let Some(problem) = self.try_ability(probe, findings)? else {
                findings.report.abilities.value_size = value_size;
                break;
            };
            let size = show_size(Size(value_size));
            smallest_failure = Some(format!(
                "values of {size} and more (`--set value_size={size}` sends them), which the probe ruled out: \
                 {problem}"
            ));
        }
        findings.report.omissions.extend(smallest_failure);
        Ok(Some(plain))
    }

    /// A command counts if a write of it is acknowledged, and is read back as it should be.
    fn find_create_command(&self, plain: Probe, findings: &mut Findings) -> Result<(), Error> {
        if !self.wanted.create_command || self.is_set("create_with") {
            return Ok(());
        }
        for create_with in CREATE_COMMANDS.map(Some) {
            let abilities = ServerAbilities { create_with, ..plain.abilities };
            let probe = Probe { abilities, write_count: 2 * FEW_WRITES, ..plain };
            if has_passed(&self.run(probe, findings)?) {
                findings.report.abilities.create_with = create_with;
                break;
            }
        }
        Ok(())
    }

    fn find_out_if_quiet(&self, plain: Probe, findings: &mut Findings) -> Result<(), Error> {
        if !self.wanted.loops || self.is_set("finds_loops") {
            return Ok(());
        }
        let abilities = ServerAbilities { is_quiet_when_idle: true, ..plain.abilities };
        let probe = Probe { abilities, write_count: FEW_WRITES, checks_recovery: true, ..plain };
        if is_in_loop(&self.run(probe, findings)?) {
            let text = "the search for endless loops, because a host keeps renaming files without any fault";
            findings.report.omissions.push(text.into());
        } else {
            findings.report.abilities.is_quiet_when_idle = true;
        }
        Ok(())
    }
}
