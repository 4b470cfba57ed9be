//! A cancelled run ends without a verdict, leaves nothing behind, and changes no other run. Each
//! test cancels once it sees that the run is in its endless part.

use std::fs;
use std::io::{self, Read};
use std::process::Stdio;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Barrier, OnceLock};
use std::time::Duration;

use explain::explanation::{Explainer, ExplanationBudget};
use explain::investigation::find_needed_faults;
use explain::loss_cause::add_power_loss_note;
use host::Host;
use runner::session::Session;
use seed::cancellation::Cancellation;
use seed::outcome::Outcome;
use seed::registry::{NoParams, define_node};
use seed::run::{Hooks, Options, RunError, leak, run_seed};
use seed::scenario::Scenario;

use super::project::Project;
use crate::tank;

/// Long enough for the busiest machine. After 30 s of CPU time the tracer would give up by itself.
const GRACE: Duration = Duration::from_secs(25);
const ENDLESS_LOOP: &str = "while :; do i=$((i + 1)); done";

struct Subject {
    name: &'static str,
    project: Project,
    session: Session,
    scenario: Arc<Scenario>,
}

impl Subject {
    /// `keys` must set `cluster`, whose commands can run `script` as `sh {here}/NAME`.
    fn new(name: &'static str, session: Session, keys: &str, script: &str) -> Subject {
        let project = Project::new(name);
        project.write(name, script);
        project.write("test.toml", &format!("title = 'test'\nprofile = 'ssd_lan'\n{keys}"));
        let path = project.directory.join("test.toml");
        let scenario = session.load_scenario(path.to_str().unwrap(), &[]).unwrap();
        Subject { name, project, session, scenario }
    }

    fn of_programs(name: &'static str, keys: &str, script: &str) -> Subject {
        let keys = format!(
            "{keys}
            duration = '3s'
            workload = [{{ kind = 'program', count = 1, run = 'sleep 2' }}]
            check.always = ['command_succeeds']"
        );
        Subject::new(name, Session::new(leak(tank::builtin_registry())), &keys, script)
    }

    fn of_node<F>(name: &'static str, node: fn(Host) -> F) -> Subject
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let keys = "duration = '24h'
            cluster = { node = 'subject', hosts = 1 }
            workload = [{ kind = 'program', count = 1, run = 'sleep 86000' }]
            check.always = ['command_succeeds']";
        Subject::of_node_with(name, keys, node)
    }

    fn of_node_with<F>(name: &'static str, keys: &str, node: fn(Host) -> F) -> Subject
    where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let mut registry = tank::builtin_registry();
        let run = move |host, _: NoParams, _| node(host);
        registry.nodes.push(define_node("subject", "Under test.", &[], &[], |_| Ok(()), run));
        Subject::new(name, Session::new(leak(registry)), keys, "")
    }

    fn run(&self, until: Cancellation<'_>) -> Result<Outcome, RunError> {
        let Subject { session, scenario, .. } = self;
        run_seed(scenario, session.registry, &Options::seed(0), Hooks::default().until(until))
    }

    #[track_caller]
    fn assert_joined_after_cancelling(&self, should_cancel: &dyn Fn() -> bool) {
        let error = self.run(Cancellation::when(should_cancel).with_grace(GRACE)).err();
        assert!(matches!(error, Some(RunError::Cancelled { is_joined: true })), "{error:?}");
    }

    /// The directory in /proc of a process that runs the script, and has computed for 50 ms. The
    /// script's syscalls take far less.
    fn computing_process(&self) -> Option<std::path::PathBuf> {
        let threads = fs::read_dir("/proc/self/task").unwrap().flatten();
        let children: String =
            threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok()).collect();
        children.split_whitespace().map(|pid| std::path::Path::new("/proc").join(pid)).find(
            |process| {
                let read = |name| fs::read_to_string(process.join(name)).unwrap_or_default();
                let user_ticks =
                    read("stat").split(' ').nth(13).and_then(|it| it.parse::<u64>().ok());
                read("cmdline").contains(self.name) && user_ticks >= Some(5)
            },
        )
    }
}

#[test]
fn program_that_computes_for_ever_is_killed_and_reaped() {
    let cluster = "cluster = { hosts = 1, program = 'sh {here}/cancel_program' }";
    let subject = Subject::of_programs("cancel_program", cluster, ENDLESS_LOOP);
    let process = OnceLock::new();
    subject.assert_joined_after_cancelling(&|| {
        subject.computing_process().is_some_and(|it| process.set(it).is_ok())
    });
    // A zombie would still be listed.
    assert!(!process.get().unwrap().exists());
}

#[test]
fn cancelled_init_does_not_change_later_runs() {
    let cluster =
        "cluster = { hosts = 1, program = 'sleep 999', config.init = 'sh {here}/cancel_init' }";
    let script = "i=0; while [ $i -lt 200000 ]; do i=$((i + 1)); done";
    let subject = Subject::of_programs("cancel_init", cluster, script);
    let digest = || subject.run(Cancellation::when(&|| false)).unwrap().digest;
    let undisturbed = digest();
    // The cached result of `init` is for one version of its files.
    let file = fs::File::open(subject.project.directory.join(subject.name)).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    subject.assert_joined_after_cancelling(&|| subject.computing_process().is_some());
    assert_eq!(digest(), undisturbed);
}

#[test]
fn busy_node_is_dropped_with_its_run() {
    static POLLS: AtomicU64 = AtomicU64::new(0);
    static IS_DROPPED: AtomicBool = AtomicBool::new(false);
    struct State;
    impl Drop for State {
        fn drop(&mut self) {
            IS_DROPPED.store(true, SeqCst);
        }
    }
    let subject = Subject::of_node("cancel_node", |host| async move {
        let _state = State;
        loop {
            POLLS.fetch_add(1, SeqCst);
            host.clock().sleep(Duration::from_micros(10)).await;
        }
    });
    subject.assert_joined_after_cancelling(&|| true);
    assert_eq!(POLLS.load(SeqCst), 0, "a run that is cancelled already does not start");
    subject.assert_joined_after_cancelling(&|| POLLS.load(SeqCst) > 1_000);
    assert!(IS_DROPPED.load(SeqCst));
}

#[test]
fn task_that_never_awaits_does_not_hold_back_the_caller() {
    static IS_STUCK: AtomicBool = AtomicBool::new(false);
    static RELEASE: Barrier = Barrier::new(2);
    let subject = Subject::of_node("cancel_stuck", |_| async {
        IS_STUCK.store(true, SeqCst);
        RELEASE.wait();
        Ok(())
    });
    let is_stuck = || IS_STUCK.load(SeqCst);
    let error = subject.run(Cancellation::when(&is_stuck).with_grace(Duration::ZERO)).err();
    assert!(matches!(error, Some(RunError::Cancelled { is_joined: false })), "{error:?}");
    RELEASE.wait();
}

/// Only the crash keeps n2 from its endless loop.
fn subject_that_loops_without_its_fault(name: &'static str) -> Subject {
    let keys = format!(
        "cluster = {{ hosts = 2, program = 'sh {{here}}/{name} {{id}}' }}
        fault = [{{ kind = 'crash', on = 'n2', when = '600ms', lasts = '300ms' }}]"
    );
    let script =
        format!("mkdir lock || exit 1\nsleep 1.8\n[ $1 = 1 ] || {ENDLESS_LOOP}\nsleep 999");
    Subject::of_programs(name, &keys, &script)
}

#[test]
fn replay_that_never_ends_does_not_hold_back_the_report() {
    let subject = subject_that_loops_without_its_fault("cancel_replay");
    let run = subject.run(Cancellation::default()).unwrap();
    let Subject { session, scenario, .. } = &subject;
    let process = OnceLock::new();
    let is_looping = || subject.computing_process().is_some_and(|it| process.set(it).is_ok());
    let needed =
        find_needed_faults(session, scenario, &Options::seed(0), &run, &is_looping).unwrap();
    assert!(!process.get().unwrap().exists());
    // The replay has not shown that the failure needs the crash.
    assert_eq!((needed.indices, needed.is_minimal), (vec![0], false));
}

#[test]
fn verdict_and_command_are_printed_before_any_replay_ends() {
    let subject = subject_that_loops_without_its_fault("cancel_opening");
    let mut command = subject.project.command("run test.toml");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut buffer = [0; 1 << 16];
    let mut text = String::new();
    while !text.contains("  rerun ") {
        let count = child.stdout.as_mut().unwrap().read(&mut buffer).unwrap();
        assert!(count > 0, "{text}");
        text += &String::from_utf8_lossy(&buffer[..count]);
    }
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(text.contains("n2 gave up") && !text.contains("faults:"), "{text}");
}

#[test]
fn one_budget_ends_every_replay_of_a_report() {
    let subject = subject_that_loops_without_its_fault("cancel_budget");
    let mut run = subject.run(Cancellation::default()).unwrap();
    let explainer = Explainer {
        session: &subject.session,
        name: "unused",
        overrides: &Default::default(),
        scenario: &subject.scenario,
        options: &Options::seed(0),
        finds_power_loss: true,
        finds_faults: true,
        traces_in_detail: true,
    };
    let time = Duration::from_millis(200);
    let findings =
        explainer.explain(&mut run, ExplanationBudget::start(time, Duration::ZERO)).unwrap();
    assert_eq!(findings.spent_budget, Some(time));
    assert!(!findings.fails_without_faults && !findings.needed_faults.unwrap().is_minimal);
}

#[test]
fn one_replay_rules_out_all_power_losses_as_the_cause_of_a_hang() {
    static BOOT_COUNT: AtomicU64 = AtomicU64::new(0);
    let keys = "duration = '1s'
        cluster = { node = 'subject', hosts = 1 }
        workload = [{ kind = 'program', count = 1, run = 'sleep 0.9' }]
        check.eventually = ['leader_within(1s)']
        fault = [
            { kind = 'power_loss', when = '200ms', lasts = '10ms' },
            { kind = 'power_loss', when = '500ms', lasts = '10ms' },
        ]";
    let subject = Subject::of_node_with("cancel_hang", keys, |host| async move {
        BOOT_COUNT.fetch_add(1, SeqCst);
        let file = host.disk().open("log", host::OpenMode::Fresh).await?;
        file.append(host::IoClass("log"), vec![1; 100_000].into()).await?;
        std::future::pending().await
    });
    let mut run = subject.run(Cancellation::default()).unwrap();
    assert!(run.exit_code() == 2 && run.first_lossy_power_loss_at.is_some());
    let boots_per_run = BOOT_COUNT.swap(0, SeqCst);
    add_power_loss_note(&subject.session, &subject.scenario, &Options::seed(0), &mut run, &|| {
        false
    })
    .unwrap();
    assert_eq!(BOOT_COUNT.load(SeqCst), boots_per_run);
}
