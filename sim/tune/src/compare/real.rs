//! One real run, in an internal child process. It starts the members, runs the scenario's clients
//! on the real backend, repeatedly kills and restarts the leader, and prints the metrics as one
//! line of JSON.
//!
//! The leader is tracked through the role changes that members print, timed when they are read. As
//! in simulation, time without a leader is counted only after the first leader, and an election is
//! a term with at least one candidate.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use host::real::Machine;
use host::unit::{nanos, show};
use host::{Event, Mutex};
use kernel::event::{ClientEvent, OpEnd};
use kernel::json;
use kernel::outcome::exit;
use kernel::parallel::Stop;
use kernel::scenario::Scenario;
use kernel::workload::Client;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use super::cores::ThreadTimes;
use super::member::{self, MemberSpec, exit_with_parent, members};
use super::network::{Links, Network};
use super::relay::relay;
use super::script::{Change, RunMetrics, SCENARIO_FILE, Script};
use crate::machine::shape::{P50, P99};
use crate::probe::samples::Samples;
use kernel::error::Error;
use kernel::session::Session;
use report::progress::with_periodic_updates;
use report::terminal::out;

/// The first argument of a real run's process.
pub const COMMAND: &str = "real-run";

/// The arguments of a real run's process.
#[derive(Serialize, Deserialize)]
pub struct RealRun {
    pub script: Script,
    pub change: Change,
    /// How the members are connected.
    pub between: Links,
}

impl RealRun {
    /// Runs the scenario in `dir` in a child process. The child and all its members have exited
    /// when this returns.
    pub fn run_in_child(&self, dir: &Path, stop: Stop<'_>) -> Result<RunMetrics, Error> {
        let failed = |why| Error::io(Path::new("real run"), &why);
        let mut command = self.between.isolated_command(std::env::current_exe().map_err(failed)?);
        command.arg(COMMAND).arg(dir).arg(json::to_string(self));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.process_group(0).spawn().map_err(failed)?;
        let mut child_stdin = child.stdin.take();
        let watch = || drop(child_stdin.take_if(|_| stop()));
        let output = with_periodic_updates(watch, || child.wait_with_output()).map_err(failed)?;
        serde_json::from_slice(&output.stdout).map_err(|_| {
            let stderr = String::from_utf8_lossy(&output.stderr).replace("error: ", "");
            failed(io::Error::other(format!("{} ({})", stderr.trim(), output.status)))
        })
    }
}

/// The write latencies and leadership changes observed so far in the run.
struct Observations {
    /// The start times of the writes in flight, by operation id.
    in_flight: BTreeMap<u64, Instant>,
    writes_ns: Vec<u64>,
    leader: Option<usize>,
    /// When the last leader was lost. `None` while there is a leader, and before the first one.
    leaderless_since: Option<Instant>,
    leaderless_total: Duration,
    /// The terms that had a candidate, as the candidates printed them.
    terms: BTreeSet<String>,
}

static OBSERVED: Mutex<Observations> = Mutex::new(Observations::EMPTY);

impl Observations {
    const EMPTY: Observations = Observations {
        in_flight: BTreeMap::new(),
        writes_ns: Vec::new(),
        leader: None,
        leaderless_since: None,
        leaderless_total: Duration::ZERO,
        terms: BTreeSet::new(),
    };

    /// Records a role change that `member` printed. For a member that was killed, `line` is `dead`.
    fn record_role(&mut self, member: usize, line: &str, now: Instant) {
        match line.split_once(' ') {
            Some(("leader", _)) => {
                self.leader = Some(member);
                self.leaderless_total +=
                    self.leaderless_since.take().map_or(Duration::ZERO, |since| now - since);
            }
            Some(("candidate", term)) => drop(self.terms.insert(term.to_string())),
            _ if self.leader == Some(member) => {
                (self.leader, self.leaderless_since) = (None, Some(now))
            }
            _ => {}
        }
    }
}

fn record_client_event(event: &dyn Event) {
    let now = Instant::now();
    let mut observed = OBSERVED.lock();
    match (event as &dyn Any).downcast_ref() {
        Some(ClientEvent::Invoked { op, .. }) => drop(observed.in_flight.insert(*op, now)),
        Some(ClientEvent::Returned { op, end: OpEnd::Ok, .. }) => {
            let latency = observed.in_flight.remove(op).map(|started| nanos(now - started));
            observed.writes_ns.extend(latency);
        }
        _ => {}
    }
}

/// The entry point of a real run's process: performs the run and prints its metrics.
pub fn serve(session: &Session, dir: &Path, spec: &RealRun) -> Result<(), Error> {
    exit_with_parent();
    // Raise the fd limit, because each client is a separate `Machine` with its own fds.
    let hard_limit = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: hard_limit, maximum: hard_limit });
    let scenario = session.scenario(&dir.join(SCENARIO_FILE).to_string_lossy(), &[])?;
    let metrics = run(dir, spec, &scenario).map_err(|why| Error::new(exit::IO, why.to_string()))?;
    out(&json::line(&metrics));
    Ok(())
}

fn run(dir: &Path, spec: &RealRun, scenario: &Scenario) -> io::Result<RunMetrics> {
    let script = spec.script;
    let count = scenario.cluster.hosts as usize;
    let network = Network::new(spec.between, count)?;
    let advertise = |address: &String| match spec.change.links {
        Duration::ZERO => Ok(address.clone()),
        delay => relay(&network.bridge_ip, address.clone(), delay),
    };
    let advertised: Vec<String> =
        network.addresses.iter().map(advertise).collect::<io::Result<_>>()?;
    let start = |member| start(dir, spec, &network, &advertised, member);
    let mut running: Vec<Child> = (0..count).map(start).collect::<io::Result<_>>()?;
    let workload = &scenario.workloads[0];
    let machine =
        |number| Machine::diskless(&format!("c{number}")).on_event(record_client_event).start();
    let clients: Vec<Machine> = (1..=workload.clients()).map(machine).collect::<io::Result<_>>()?;
    let load = workload.start();
    thread::sleep(script.boot());
    let processes: Vec<u32> = running.iter().map(Child::id).chain([std::process::id()]).collect();
    let idle = ThreadTimes::read(&processes);
    let load_start = Instant::now();
    let sleep_until = |time: Duration| thread::sleep(time.saturating_sub(load_start.elapsed()));
    for (number, machine) in (0..).zip(&clients) {
        let client = Client::real(machine.host(), members(0, &advertised), number);
        machine.host().thread("main").spawn("load", load.clone().load(client));
    }
    sleep_until(script.steady);
    let steady = std::mem::take(&mut OBSERVED.lock().writes_ns);
    let cores_ns = ThreadTimes::read(&processes).since(&idle);
    let writes = Samples::new(&steady).ok_or_else(|| {
        let steady = show(script.steady);
        let hint = "try a longer election timeout with --now, or a lower --rate";
        io::Error::other(format!("no write was acknowledged in {steady}; {hint}"))
    })?;
    let mut kills = 0;
    for number in 0..script.kills {
        sleep_until(script.kill_time(number));
        let Some(leader) = OBSERVED.lock().leader else { continue };
        kills += 1;
        OBSERVED.lock().record_role(leader, "dead", Instant::now());
        kill(&mut running[leader])?;
        sleep_until(script.kill_time(number) + script.downtime());
        running[leader] = start(leader)?;
    }
    sleep_until(script.duration());
    let (no_leader, elections) = {
        let observed = OBSERVED.lock();
        (
            observed.leaderless_total
                + observed.leaderless_since.map_or(Duration::ZERO, |since| since.elapsed()),
            observed.terms.len(),
        )
    };
    running.iter_mut().try_for_each(kill)?;
    let mut log_bytes = 0;
    for data_dir in (1..=count).map(|n| dir.join(format!("n{n}"))) {
        let sizes = fs::read_dir(data_dir.join("wal"))?.map(|entry| Ok(entry?.metadata()?.len()));
        log_bytes = log_bytes.max(sizes.sum::<io::Result<u64>>()?);
        fs::remove_dir_all(data_dir)?;
    }
    let [p50, p99, no_leader] =
        [writes.quantile(P50), writes.quantile(P99), nanos(no_leader / kills.max(1))]
            .map(|ns| ns as f64 / 1e6);
    let count = steady.len() as f64;
    Ok(RunMetrics {
        figures: [p50, p99, no_leader, elections as f64, log_bytes as f64 / 1e3],
        rate: count / script.steady.as_secs_f64(),
        cores_ms: cores_ns.map(|both| both.map(|ns| ns as f64 / 1e6 / count)),
    })
}

/// Starts a member. It listens on its addresses in `network`, and connects to the other members at
/// their `advertised` addresses.
fn start(
    dir: &Path,
    spec: &RealRun,
    network: &Network,
    advertised: &[String],
    member: usize,
) -> io::Result<Child> {
    let address = |index: usize| {
        if index / 2 == member { &network.addresses[index] } else { &advertised[index] }
    };
    let mut command = network.command_in(member, std::env::current_exe()?);
    let member_spec = MemberSpec {
        me: member as u64 + 1,
        syncs: spec.change.syncs,
        addresses: (0..advertised.len()).map(address).cloned().collect(),
    };
    command.arg(member::COMMAND).arg(dir).arg(json::to_string(&member_spec));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
    thread::spawn(move || {
        lines.for_each(|line| OBSERVED.lock().record_role(member, &line, Instant::now()))
    });
    Ok(child)
}

/// Kills a member with SIGKILL. Fails if the member has already exited, since that invalidates the
/// run.
fn kill(member: &mut Child) -> io::Result<()> {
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
        let mut observed = Observations::EMPTY;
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
            observed.record_role(member, line, start + Duration::from_millis(ms));
        }
        assert_eq!(
            (observed.leaderless_total.as_millis(), observed.terms.len(), observed.leader),
            (310, 3, Some(2))
        );
    }
}
