//! Nodes and clients that use `madsim::net` and `madsim::fs`.

use std::future::pending;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::Host;
use host::unit::Ratio;
use madsim::fs::{self, File};
use madsim::net::{Endpoint, TcpListener, TcpStream, UdpSocket};
use madsim::task::spawn;
use madsim::time::{sleep, timeout};
use record::evidence::NoteKind;
use tokio_real::io::{AsyncReadExt, AsyncWriteExt};

use super::{NodeReports, idle_scenario_text, parse_scenario, registry_with_node, with_world};
use crate::Time;
use crate::fault::{Fault, FaultControl};
use crate::observe::{ObservedActivity, Observer, RunObservers};
use crate::outcome::{Outcome, Verdict};
use crate::registry::{NoParams, Registry, define_fault, define_workload};
use crate::run::{Hooks, Options, leak, run_seed};
use crate::workload::{Client, ClientFuture, Workload, WorkloadRun};

const MS: Duration = Duration::from_millis(1);

type FaultAction = fn(&mut FaultControl<'_>);

struct TestFault {
    begin: FaultAction,
    end: FaultAction,
}

impl Fault for TestFault {
    fn begin(&self, control: &mut FaultControl<'_>, _: &[usize]) -> String {
        (self.begin)(control);
        String::new()
    }

    fn end(&self, control: &mut FaultControl<'_>, _: &[usize]) {
        (self.end)(control);
    }
}

/// Adds faults that hit n2, or the link from n1 to n2.
fn with_faults(registry: Registry) -> Registry {
    macro_rules! define {
        ($kind:expr, $begin:expr, $end:expr) => {
            define_fault($kind, "For tests.", |_: NoParams| TestFault { begin: $begin, end: $end })
        };
    }
    let faults = vec![
        define!("cut", |c| c.cut(0, 1), |c| c.heal(0, 1)),
        define!("lossy", |c| c.lose_frames(0, 1, Ratio(500_000)), |c| c.undo_lose_frames(0, 1)),
        define!("pause", |c| c.pause(1), |c| c.resume(1)),
        define!("crash", |c| c.crash(1), |c| c.boot(1)),
        define!("power_loss", |c| c.power_loss(1), |c| c.boot(1)),
        define!("tear", |c| c.torn_power_loss(1, 512, Ratio(0), Ratio(0)), |c| c.boot(1)),
        define!("stall", |c| c.stall_disk(1), |c| c.unstall_disk(1)),
        define!("restore", |c| _ = c.snapshot_disk(1), |c| c.restore_disk_snapshot(1)),
        define!("wipe", |c| _ = c.wipe_disk(1), |c| c.boot_after_wipe(1)),
    ];
    Registry { faults, ..registry }
}

fn run_text(registry: Registry, text: &str, observers: RunObservers) -> Outcome {
    let registry = leak(registry);
    let scenario = parse_scenario(registry, text);
    run_seed(&scenario, registry, &Options::seed(1), Hooks::observed(observers)).unwrap()
}

/// Runs `node` on two hosts, in a host task or a madsim task. The fault lasts from 500 to 1,000 ms
/// of the load phase.
fn run_with_fault<T, F>(
    kind: &str,
    is_spawned: bool,
    node: fn(Host, NodeReports<T>) -> F,
) -> (Outcome, Vec<T>)
where
    T: Send + 'static,
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let reports = NodeReports::default();
    let node_reports = reports.clone();
    let registry = registry_with_node(move |host, _| {
        let work = node(host, node_reports.clone());
        async move { if is_spawned { spawn(work).await? } else { work.await } }
    });
    let text = format!(
        "{}[tolerates]\nforgets = 1\n\
         [[fault]]\nkind = \"{kind}\"\non = \"n2\"\nwhen = \"500ms\"\nlasts = \"500ms\"\n",
        idle_scenario_text("3s", 2)
    );
    let run = run_text(with_faults(registry), &text, RunObservers::default());
    (run, std::mem::take(&mut *reports.lock().unwrap()))
}

fn now() -> Time {
    with_world(|world| world.now())
}

/// Whether any of `times` is before, during and after the run's fault.
fn activity_around_fault(run: &Outcome, times: &[Time]) -> [bool; 3] {
    let fault = &run.fired[0];
    let end = fault.at + fault.lasts;
    // Messages in flight still arrive.
    [0..fault.at, fault.at + 10_000_000..end, end..Time::MAX]
        .map(|span| times.iter().any(|at| span.contains(at)))
}

/// How often the run's fault fired, and whether it had an effect.
fn fault_tally(run: &Outcome) -> (u64, bool) {
    (run.faults[0].fired, run.faults[0].effects > 0)
}

/// Exchanges datagrams with the other host, and reports their sources and arrival times.
async fn gossip(host: Host, reports: NodeReports<(String, Time)>) -> io::Result<()> {
    let socket = UdpSocket::bind((host.name(), 7000)).await?;
    let peer = if host.name() == "n1" { "n2:7000" } else { "n1:7000" };
    loop {
        socket.send_to(peer, b"x").await?;
        if let Ok(received) = timeout(20 * MS, socket.recv_from(&mut [0])).await {
            reports.lock().unwrap().push((received?.1.to_string(), now()));
        }
    }
}

#[test]
fn one_way_partition_drops_datagrams_in_one_direction() {
    for is_spawned in [false, true] {
        let (run, arrivals) = run_with_fault("cut", is_spawned, gossip);
        let activity_from = |source: &str| {
            let times = arrivals.iter().filter(|(from, _)| from == source).map(|(_, at)| *at);
            activity_around_fault(&run, &times.collect::<Vec<_>>())
        };
        assert_eq!(activity_from("10.0.0.1:7000"), [true, false, true]);
        assert_eq!(activity_from("10.0.0.2:7000"), [true, true, true]);
        assert_eq!(run.evidence.notes, []);
    }
}

/// n2 echoes bytes over TCP. n1 reports the time of each echo, and reconnects after an error.
async fn echo(host: Host, reports: NodeReports<Time>) -> io::Result<()> {
    async fn ping(reports: &NodeReports<Time>) -> io::Result<()> {
        let mut stream = TcpStream::connect("n2:7000").await?;
        loop {
            stream.write_u8(1).await?;
            stream.flush().await?;
            stream.read_u8().await?;
            reports.lock().unwrap().push(now());
        }
    }
    while host.name() == "n1" {
        _ = ping(&reports).await;
    }
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    let (mut stream, _) = listener.accept().await?;
    loop {
        let byte = stream.read_u8().await?;
        stream.write_u8(byte).await?;
        stream.flush().await?;
    }
}

#[test]
fn stream_stops_during_a_mapped_fault_and_resumes() {
    for kind in ["cut", "pause", "crash", "power_loss"] {
        for is_spawned in [false, true] {
            let (run, echoes) = run_with_fault(kind, is_spawned, echo);
            assert_eq!(run.verdict, Verdict::Pass, "{kind}: {:?}", run.violations);
            assert_eq!(activity_around_fault(&run, &echoes), [true, false, true], "{kind}");
            assert_eq!(fault_tally(&run), (1, true), "{kind}");
        }
    }
}

#[test]
fn rerun_has_the_same_traffic_and_digest() {
    let [first, second] = [(); 2].map(|()| {
        let (run, echoes) = run_with_fault("crash", true, echo);
        (run.digest, run.canary, echoes)
    });
    assert_eq!(first, second);
}

/// n1 replicates a log to n2. Unless it `RETRIES`, it takes a timeout for an acknowledgement.
async fn replicate<const RETRIES: bool>(host: Host, _: NodeReports<()>) -> io::Result<()> {
    let endpoint = Endpoint::bind("0.0.0.0:7000").await?;
    let mut next_index = 0u64;
    let mut message = [0; 8];
    while host.name() == "n1" {
        endpoint.send_to("n2:7000", 0, &next_index.to_le_bytes()).await?;
        let ack = timeout(50 * MS, endpoint.recv_from(next_index, &mut message)).await;
        // The first entry waits for the backup to boot.
        next_index += u64::from(ack.is_ok() || (!RETRIES && next_index > 0));
    }
    loop {
        let (_, primary) = endpoint.recv_from(0, &mut message).await?;
        let index = u64::from_le_bytes(message);
        assert!(index <= next_index, "the log has a gap");
        next_index = next_index.max(index + 1);
        endpoint.send_to(primary, index, &[]).await?;
    }
}

#[test]
fn replication_bug_is_found_only_by_a_partition() {
    let (found, _) = run_with_fault("cut", false, replicate::<false>);
    assert!(found.violations[0].text.starts_with("n2: the log has a gap"));
    assert_eq!(run_with_fault("stall", false, replicate::<false>).0.verdict, Verdict::Pass);
    assert_eq!(run_with_fault("cut", false, replicate::<true>).0.verdict, Verdict::Pass);
}

/// Appends the host's name to a file at each boot, and reports the file.
async fn log_boots(host: Host, reports: NodeReports<String>) -> io::Result<()> {
    let mut log = fs::read("log").await.unwrap_or_default();
    log.extend(host.name().bytes());
    File::create("log").await?.write_all_at(&log, 0).await?;
    reports.lock().unwrap().push(String::from_utf8(log).unwrap());
    pending().await
}

#[test]
fn files_belong_to_their_host_and_survive_all_but_a_wipe() {
    for (kind, after_reboot) in [("crash", "n2n2"), ("power_loss", "n2n2"), ("wipe", "n2")] {
        for is_spawned in [false, true] {
            let (run, mut logs) = run_with_fault(kind, is_spawned, log_boots);
            logs.sort();
            assert_eq!(logs, ["n1", "n2", after_reboot], "{kind}");
            assert_eq!((run.verdict, fault_tally(&run)), (Verdict::Pass, (1, true)));
            let [note] = &run.evidence.notes[..] else { panic!("{:?}", run.evidence.notes) };
            assert_eq!(note.kind, NoteKind::Warning);
            assert!(note.text.starts_with("durability was not tested"));
        }
    }
}

#[test]
fn inapplicable_faults_are_not_counted() {
    let (run, _) = run_with_fault("lossy", false, echo);
    assert_eq!(fault_tally(&run), (0, false));
    assert_eq!(run.idle[0].text, "it does not apply to `madsim::net`");
    assert_eq!(run.evidence.notes[0].kind, NoteKind::Unchecked);
    for kind in ["stall", "tear", "restore"] {
        let (run, boots) = run_with_fault(kind, false, log_boots);
        assert_eq!((fault_tally(&run), boots.len()), ((0, false), 2), "{kind}");
        assert_eq!(run.idle[0].text, "it does not apply to `madsim::fs`");
    }
    // Without sockets, both apply and find nothing to affect.
    for kind in ["lossy", "cut"] {
        assert_eq!(fault_tally(&run_with_fault(kind, true, log_boots).0), (1, false), "{kind}");
    }
}

#[test]
fn misuse_of_a_file_is_a_panic_of_its_node() {
    let (run, _) = run_with_fault("cut", false, |_, _: NodeReports<()>| async {
        File::create("empty").await?.read_at(&mut [0], 9).await.map(drop)
    });
    assert_eq!(run.class, Some(crate::outcome::FailureClass::Panic));
}

/// Records the kind of each activity.
#[derive(Default)]
struct ActivityLog(Vec<&'static str>);

impl Observer for ActivityLog {
    fn begin(&mut self, _: &[&str], _: usize) {
        self.0.push("begin");
    }

    fn see(&mut self, _: Time, activity: &ObservedActivity<'_>) {
        self.0.push(match activity {
            ObservedActivity::Event { event, .. } => event.word(),
            _ => "fsync",
        });
    }
}

#[test]
fn observer_sees_one_run_although_the_first_file_restarts_it() {
    let observe = |uses_file: bool| {
        let registry = registry_with_node(move |host, _| async move {
            loop {
                host.disk().sync_dir().await?;
                sleep(300 * MS).await;
                if uses_file {
                    File::create("log").await?;
                }
            }
        });
        let log = Arc::new(Mutex::new(ActivityLog::default()));
        let observers = RunObservers { observer: Some(log.clone()), reached_ns: None };
        run_text(registry, &idle_scenario_text("1s", 1), observers);
        std::mem::take(&mut log.lock().unwrap().0)
    };
    assert_eq!(observe(true), observe(false));
}

/// A client that sends the name of each phase to n1, from a port that it never releases.
#[derive(Clone, Copy)]
struct Announcer;

fn announce(phase: &'static str) -> ClientFuture {
    Box::pin(async move {
        let socket = UdpSocket::bind("0.0.0.0:9").await.unwrap();
        sleep(500 * MS).await;
        socket.send_to("n1:7000", phase.as_bytes()).await.unwrap();
        spawn(async move { socket.recv_from(&mut []).await });
        sleep(10 * MS).await;
    })
}

impl Workload for Announcer {
    fn clients(&self) -> u64 {
        1
    }
    fn start(&self) -> Arc<dyn WorkloadRun> {
        Arc::new(*self)
    }
}

impl WorkloadRun for Announcer {
    fn load(self: Arc<Self>, _: Client) -> ClientFuture {
        announce("load")
    }
    fn read_back(self: Arc<Self>, _: Client) -> ClientFuture {
        Box::pin(async {})
    }
    fn has_final_command(&self) -> bool {
        true
    }
    fn final_command(self: Arc<Self>, client: Client) -> ClientFuture {
        // A final command brings its own deadline.
        Box::pin(async move {
            let clock = client.host.clock();
            tokio_real::join!(announce("last"), clock.sleep(1000 * MS));
        })
    }
}

#[test]
fn client_binds_its_port_again_in_a_later_phase() {
    let reports = NodeReports::default();
    let node_reports = reports.clone();
    let mut registry = registry_with_node(move |_, _| {
        let reports = node_reports.clone();
        async move {
            let socket = UdpSocket::bind("0.0.0.0:7000").await?;
            let mut phase = [0; 4];
            loop {
                let (_, from) = socket.recv_from(&mut phase).await?;
                reports.lock().unwrap().push(format!("{} {from}", phase.escape_ascii()));
            }
        }
    });
    registry.workloads = vec![define_workload("waits", "For tests.", |_: NoParams| Ok(Announcer))];
    run_text(registry, &idle_scenario_text("1s", 1), RunObservers::default());
    assert_eq!(*reports.lock().unwrap(), ["load 10.1.0.1:9", "last 10.1.0.1:9"]);
}
