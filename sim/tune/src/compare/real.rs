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

use super::cores::Threads;
use super::member::{self, MemberSpec, end_with_parent, members};
use super::network::{Links, Network};
use super::relay::relay;
use super::script::{Change, FILE, Run, Script};
use crate::machine::shape::{HALF, P99};
use crate::probe::samples::Samples;
use kernel::error::Error;
use kernel::session::Session;
use report::progress::meanwhile;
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
    pub fn in_a_process(&self, dir: &Path, stop: Stop<'_>) -> Result<Run, Error> {
        let failed = |why| Error::io(Path::new("real run"), &why);
        let mut command = self.between.apart(std::env::current_exe().map_err(failed)?);
        command.arg(COMMAND).arg(dir).arg(json::to_string(self));
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.process_group(0).spawn().map_err(failed)?;
        let mut leash = child.stdin.take();
        let watch = || drop(leash.take_if(|_| stop()));
        let output = meanwhile(watch, || child.wait_with_output()).map_err(failed)?;
        serde_json::from_slice(&output.stdout).map_err(|_| {
            let said = String::from_utf8_lossy(&output.stderr).replace("error: ", "");
            failed(io::Error::other(format!("{} ({})", said.trim(), output.status)))
        })
    }
}

/// The write latencies and leadership changes observed so far in the run.
struct Seen {
    /// The start times of the writes in flight, by operation id.
    asked: BTreeMap<u64, Instant>,
    writes_ns: Vec<u64>,
    leader: Option<usize>,
    /// When the last leader was lost. `None` while there is a leader, and before the first one.
    since: Option<Instant>,
    without: Duration,
    /// The terms that had a candidate, as the candidates printed them.
    terms: BTreeSet<String>,
}

static SEEN: Mutex<Seen> = Mutex::new(Seen::NOTHING);

impl Seen {
    const NOTHING: Seen = Seen {
        asked: BTreeMap::new(),
        writes_ns: Vec::new(),
        leader: None,
        since: None,
        without: Duration::ZERO,
        terms: BTreeSet::new(),
    };

    /// Records a role change that `member` printed. For a member that was killed, `line` is `dead`.
    fn says(&mut self, member: usize, line: &str, now: Instant) {
        match line.split_once(' ') {
            Some(("leader", _)) => {
                self.leader = Some(member);
                self.without += self.since.take().map_or(Duration::ZERO, |since| now - since);
            }
            Some(("candidate", term)) => drop(self.terms.insert(term.to_string())),
            _ if self.leader == Some(member) => (self.leader, self.since) = (None, Some(now)),
            _ => {}
        }
    }
}

fn hear_client(event: &dyn Event) {
    let now = Instant::now();
    let mut seen = SEEN.lock();
    match (event as &dyn Any).downcast_ref() {
        Some(ClientEvent::Invoked { op, .. }) => drop(seen.asked.insert(*op, now)),
        Some(ClientEvent::Returned { op, end: OpEnd::Ok, .. }) => {
            let took = seen.asked.remove(op).map(|asked| nanos(now - asked));
            seen.writes_ns.extend(took);
        }
        _ => {}
    }
}

/// The entry point of a real run's process: performs the run and prints its metrics.
pub fn serve(session: &Session, dir: &Path, spec: &RealRun) -> Result<(), Error> {
    end_with_parent();
    // Raise the fd limit, because each client is a separate `Machine` with its own fds.
    let most = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most });
    let scenario = session.scenario(&dir.join(FILE).to_string_lossy(), &[])?;
    let figures = run(dir, spec, &scenario).map_err(|why| Error::new(exit::IO, why.to_string()))?;
    out(&json::line(&figures));
    Ok(())
}

fn run(dir: &Path, spec: &RealRun, scenario: &Scenario) -> io::Result<Run> {
    let script = spec.script;
    let count = scenario.cluster.hosts as usize;
    let network = Network::new(spec.between, count)?;
    let reach = |address: &String| match spec.change.links {
        Duration::ZERO => Ok(address.clone()),
        delay => relay(&network.hub, address.clone(), delay),
    };
    let reached: Vec<String> = network.addresses.iter().map(reach).collect::<io::Result<_>>()?;
    let start = |member| start(dir, spec, &network, &reached, member);
    let mut running: Vec<Child> = (0..count).map(start).collect::<io::Result<_>>()?;
    let workload = &scenario.workloads[0];
    let machine = |number| Machine::diskless(&format!("c{number}")).hears(hear_client).start();
    let clients: Vec<Machine> = (1..=workload.clients()).map(machine).collect::<io::Result<_>>()?;
    let load = workload.start();
    thread::sleep(script.boot());
    let processes: Vec<u32> = running.iter().map(Child::id).chain([std::process::id()]).collect();
    let idle = Threads::of(&processes);
    let begun = Instant::now();
    let until = |time: Duration| thread::sleep(time.saturating_sub(begun.elapsed()));
    for (number, machine) in (0..).zip(&clients) {
        let client = Client::real(machine.host(), members(0, &reached), number);
        machine.host().thread("main").spawn("load", load.clone().load(client));
    }
    until(script.steady);
    let steady = std::mem::take(&mut SEEN.lock().writes_ns);
    let cores_ns = Threads::of(&processes).since(&idle);
    let writes = Samples::of(&steady).ok_or_else(|| {
        let steady = show(script.steady);
        let hint = "try a longer election timeout with --now, or a lower --rate";
        io::Error::other(format!("no write was acknowledged in {steady}; {hint}"))
    })?;
    let mut kills = 0;
    for number in 0..script.kills {
        until(script.kill(number));
        let Some(leader) = SEEN.lock().leader else { continue };
        kills += 1;
        SEEN.lock().says(leader, "dead", Instant::now());
        kill(&mut running[leader])?;
        until(script.kill(number) + script.down());
        running[leader] = start(leader)?;
    }
    until(script.duration());
    let (without, elections) = {
        let seen = SEEN.lock();
        (
            seen.without + seen.since.map_or(Duration::ZERO, |since| since.elapsed()),
            seen.terms.len(),
        )
    };
    running.iter_mut().try_for_each(kill)?;
    let mut log_bytes = 0;
    for folder in (1..=count).map(|n| dir.join(format!("n{n}"))) {
        let sizes = fs::read_dir(folder.join("wal"))?.map(|entry| Ok(entry?.metadata()?.len()));
        log_bytes = log_bytes.max(sizes.sum::<io::Result<u64>>()?);
        fs::remove_dir_all(folder)?;
    }
    let [p50, p99, without] =
        [writes.at(HALF), writes.at(P99), nanos(without / kills.max(1))].map(|ns| ns as f64 / 1e6);
    let count = steady.len() as f64;
    Ok(Run {
        figures: [p50, p99, without, elections as f64, log_bytes as f64 / 1e3],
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
    reached: &[String],
    member: usize,
) -> io::Result<Child> {
    let address = |at: usize| if at / 2 == member { &network.addresses[at] } else { &reached[at] };
    let mut command = network.at(member, std::env::current_exe()?);
    let own = MemberSpec {
        me: member as u64 + 1,
        syncs: spec.change.syncs,
        addresses: (0..reached.len()).map(address).cloned().collect(),
    };
    command.arg(member::COMMAND).arg(dir).arg(json::to_string(&own));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
    thread::spawn(move || lines.for_each(|line| SEEN.lock().says(member, &line, Instant::now())));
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
        let mut seen = Seen::NOTHING;
        let begun = Instant::now();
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
            seen.says(member, line, begun + Duration::from_millis(ms));
        }
        assert_eq!((seen.without.as_millis(), seen.terms.len(), seen.leader), (310, 3, Some(2)));
    }
}
