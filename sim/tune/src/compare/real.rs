//! One real run, in an internal child process. It starts the members, runs the scenario's clients
//! on the real backend, repeatedly kills and restarts the leader, and prints the metrics as one
//! line of JSON.
//!
//! The leader is tracked through the role changes that members print, timed when they are read. As
//! in simulation, time without a leader is counted only after the first leader, and an election is
//! a term with at least one candidate.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use host::real::Machine;
use host::unit::{nanos, show_duration};
use host::{Event, Mutex};
use record::event::{ClientEvent, OpOutcome};
use report::progress::run_with_progress_updates;
use report::terminal::print_stdout;
use runner::error::Error;
use runner::json;
use runner::parallel::ShouldStopFn;
use runner::session::Session;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use seed::outcome::exit;
use seed::scenario::Scenario;
use seed::workload::Client;
use serde::{Deserialize, Serialize};

use super::cores::ThreadCpuTimes;
use super::member::{self, MemberProcessArgs, exit_with_parent, members_from_addresses};
use super::network::{ClusterNetwork, NetworkMode};
use super::relay::start_delay_proxy;
use super::script::{AddedDelays, LeaderKillSchedule, RunMetrics, SCENARIO_FILE};
use crate::machine::shape::{P50_PPM, P99_PPM};
use crate::probe::samples::LatencySamples;

/// The first argument of a real run's process.
pub(crate) const REAL_RUN_SUBCOMMAND: &str = "real-run";

/// The arguments of a real run's process.
#[derive(Serialize, Deserialize)]
pub struct RealRunArgs {
    pub script: LeaderKillSchedule,
    pub change: AddedDelays,
    /// How the members are connected.
    pub between: NetworkMode,
}

impl RealRunArgs {
    /// Runs the scenario in `dir` in a child process. The child and all its members have exited
    /// when this returns.
    pub(crate) fn run_in_child(
        &self,
        dir: &Path,
        stop: ShouldStopFn<'_>,
    ) -> Result<RunMetrics, Error> {
        let failed = |why| Error::io(Path::new("real run"), &why);
        let mut command = self.between.isolated_command(std::env::current_exe().map_err(failed)?);
        command.arg(REAL_RUN_SUBCOMMAND).arg(dir).arg(json::to_json_string(self));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.process_group(0).spawn().map_err(failed)?;
        let mut child_stdin = child.stdin.take();
        let watch = || drop(child_stdin.take_if(|_| stop()));
        let output =
            run_with_progress_updates(watch, || child.wait_with_output()).map_err(failed)?;
        serde_json::from_slice(&output.stdout).map_err(|_| {
            let stderr = String::from_utf8_lossy(&output.stderr).replace("error: ", "");
            failed(io::Error::other(format!("{} ({})", stderr.trim(), output.status)))
        })
    }
}

/// The write latencies and leadership changes observed so far in the run.
struct RealRunObservations {
    /// The start times of the writes in flight, by operation id.
    write_start_times: BTreeMap<u64, Instant>,
    write_latencies_ns: Vec<u64>,
    leader: Option<usize>,
    /// When the last leader was lost. `None` while there is a leader, and before the first one.
    leaderless_since: Option<Instant>,
    leaderless_total: Duration,
    /// The terms that had a candidate, as the candidates printed them.
    terms_with_candidate: BTreeSet<String>,
}

static OBSERVATIONS: Mutex<RealRunObservations> = Mutex::new(RealRunObservations::EMPTY);

impl RealRunObservations {
    const EMPTY: RealRunObservations = RealRunObservations {
        write_start_times: BTreeMap::new(),
        write_latencies_ns: Vec::new(),
        leader: None,
        leaderless_since: None,
        leaderless_total: Duration::ZERO,
        terms_with_candidate: BTreeSet::new(),
    };

    /// Records a role change that `member` printed. For a member that was killed, `line` is `dead`.
    fn record_role_change(&mut self, member: usize, line: &str, now: Instant) {
        match line.split_once(' ') {
            Some(("leader", _)) => {
                self.leader = Some(member);
                self.leaderless_total +=
                    self.leaderless_since.take().map_or(Duration::ZERO, |since| now - since);
            }
            Some(("candidate", term)) => drop(self.terms_with_candidate.insert(term.to_string())),
            _ if self.leader == Some(member) => {
                (self.leader, self.leaderless_since) = (None, Some(now))
            }
            _ => {}
        }
    }
}

fn record_write_latency(event: &dyn Event) {
    let now = Instant::now();
    let mut observed = OBSERVATIONS.lock();
    match (event as &dyn Any).downcast_ref() {
        Some(ClientEvent::Invoked { op, .. }) => drop(observed.write_start_times.insert(*op, now)),
        Some(ClientEvent::Returned { op, end: OpOutcome::Ok, .. }) => {
            let latency = observed.write_start_times.remove(op).map(|started| nanos(now - started));
            observed.write_latencies_ns.extend(latency);
        }
        _ => {}
    }
}

/// The entry point of a real run's process: performs the run and prints its metrics.
pub(crate) fn real_run_main(
    session: &Session,
    dir: &Path,
    spec: &RealRunArgs,
) -> Result<(), Error> {
    exit_with_parent();
    // Raise the fd limit, because each client is a separate `Machine` with its own fds.
    let hard_limit = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: hard_limit, maximum: hard_limit });
    let scenario = session.load_scenario(&dir.join(SCENARIO_FILE).to_string_lossy(), &[])?;
    let metrics = run_real_cluster(dir, spec, &scenario)
        .map_err(|why| Error::new(exit::IO, why.to_string()))?;
    print_stdout(&json::to_json_line(&metrics));
    Ok(())
}

fn run_real_cluster(dir: &Path, spec: &RealRunArgs, scenario: &Scenario) -> io::Result<RunMetrics> {
    let schedule = spec.script;
    let count = scenario.cluster.hosts as usize;
    let network = ClusterNetwork::new(spec.between, count)?;
    let advertise = |address: &String| match spec.change.links {
        Duration::ZERO => Ok(address.clone()),
        delay => start_delay_proxy(&network.bridge_ip, address.clone(), delay),
    };
    let advertised: Vec<String> =
        network.addresses.iter().map(advertise).collect::<io::Result<_>>()?;
    let start = |member| spawn_member(dir, spec, &network, &advertised, member);
    let mut running: Vec<Child> = (0..count).map(start).collect::<io::Result<_>>()?;
    let workload = &scenario.workloads[0];
    let machine =
        |number| Machine::diskless(&format!("c{number}")).on_event(record_write_latency).start();
    let clients: Vec<Machine> = (1..=workload.clients()).map(machine).collect::<io::Result<_>>()?;
    let load = workload.start();
    thread::sleep(schedule.startup_duration());
    let processes: Vec<u32> = running.iter().map(Child::id).chain([std::process::id()]).collect();
    let idle = ThreadCpuTimes::read(&processes);
    let load_start = Instant::now();
    let sleep_until = |time: Duration| thread::sleep(time.saturating_sub(load_start.elapsed()));
    for (number, machine) in (0..).zip(&clients) {
        let client = Client::real(machine.host(), members_from_addresses(0, &advertised), number);
        machine.host().thread("main").spawn("load", load.clone().load(client));
    }
    sleep_until(schedule.steady);
    let steady = std::mem::take(&mut OBSERVATIONS.lock().write_latencies_ns);
    let busy = ThreadCpuTimes::read(&processes);
    let cores_ns = busy.run_and_wait_ns_since(&idle);
    let writes = LatencySamples::new(&steady).ok_or_else(|| {
        let steady = show_duration(schedule.steady);
        let hint = "try a longer election timeout with --now, or a lower --rate";
        io::Error::other(format!("no write was acknowledged in {steady}; {hint}"))
    })?;
    let mut kills = 0;
    for number in 0..schedule.kills {
        sleep_until(schedule.kill_time(number));
        let Some(leader) = OBSERVATIONS.lock().leader else { continue };
        kills += 1;
        OBSERVATIONS.lock().record_role_change(leader, "dead", Instant::now());
        kill_member(&mut running[leader])?;
        sleep_until(schedule.kill_time(number) + schedule.downtime());
        running[leader] = start(leader)?;
    }
    sleep_until(schedule.load_duration());
    let (no_leader, elections) = {
        let observed = OBSERVATIONS.lock();
        (
            observed.leaderless_total
                + observed.leaderless_since.map_or(Duration::ZERO, |since| since.elapsed()),
            observed.terms_with_candidate.len(),
        )
    };
    running.iter_mut().try_for_each(kill_member)?;
    let mut log_bytes = 0;
    for data_dir in (1..=count).map(|n| dir.join(format!("n{n}"))) {
        let sizes = fs::read_dir(data_dir.join("wal"))?.map(|entry| Ok(entry?.metadata()?.len()));
        log_bytes = log_bytes.max(sizes.sum::<io::Result<u64>>()?);
        fs::remove_dir_all(data_dir)?;
    }
    let [p50, p99, no_leader] =
        [writes.quantile(P50_PPM), writes.quantile(P99_PPM), nanos(no_leader / kills.max(1))]
            .map(|ns| ns as f64 / 1e6);
    let count = steady.len() as f64;
    Ok(RunMetrics {
        figures: [p50, p99, no_leader, elections as f64, log_bytes as f64 / 1e3],
        rate: count / schedule.steady.as_secs_f64(),
        cores_ms: cores_ns.map(|both| both.map(|ns| ns as f64 / 1e6 / count)),
        raft_step_ns: busy.raft_step_ns_since(&idle),
    })
}

/// Starts a member. It listens on its addresses in `network`, and connects to the other members at
/// their `advertised` addresses.
fn spawn_member(
    dir: &Path,
    spec: &RealRunArgs,
    network: &ClusterNetwork,
    advertised: &[String],
    member: usize,
) -> io::Result<Child> {
    let address = |index: usize| {
        if index / 2 == member { &network.addresses[index] } else { &advertised[index] }
    };
    let mut command = network.command_in_namespace(member, std::env::current_exe()?);
    let member_spec = MemberProcessArgs {
        me: member as u64 + 1,
        syncs: spec.change.syncs,
        addresses: (0..advertised.len()).map(address).cloned().collect(),
    };
    command.arg(member::MEMBER_SUBCOMMAND).arg(dir).arg(json::to_json_string(&member_spec));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
    thread::spawn(move || {
        lines.for_each(|line| OBSERVATIONS.lock().record_role_change(member, &line, Instant::now()))
    });
    Ok(child)
}

/// Kills a member with SIGKILL. Fails if the member has already exited, since that invalidates the
/// run.
fn kill_member(member: &mut Child) -> io::Result<()> {
    if let Some(status) = member.try_wait()? {
        return Err(io::Error::other(format!("a member exited unexpectedly ({status})")));
    }
    member.kill()?;
    member.wait().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaderless_time_runs_from_losing_a_leader_to_electing_the_next() {
        let mut observed = RealRunObservations::EMPTY;
        let start = Instant::now();
        for (ms, member, line) in [
            (0, 0, "candidate term 1"),
            (5, 0, "leader term 1"),
            (9, 1, "follower of n1"),
            (100, 0, "dead"),
            (250, 1, "candidate term 2"),
            (251, 2, "candidate term 2"),
            (400, 2, "candidate term 3"),
            (410, 2, "leader term 3"),
        ] {
            observed.record_role_change(member, line, start + Duration::from_millis(ms));
        }
        assert_eq!(
            (
                observed.leaderless_total.as_millis(),
                observed.terms_with_candidate.len(),
                observed.leader
            ),
            (310, 3, Some(2))
        );
    }
}
