//! Runs `init`, or the first start of a third-party server, once for all seeds of a process. It runs on a
//! copy of the host with a fixed seed, and the host itself only waits as long and prints the same. A seed
//! is therefore the same whether or not an earlier one has filled the cache.
//!
//! The host does the work itself if a fault could hit it, or if it fails, uses the network, reads the
//! machine id or the boot id, or does anything else that is reported.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use filesystem::Tree;
use host::backend::Attachment;
use host::simulated::{IsolatedTask, Isolation};
use host::{Host, Mono, Mutex};

use crate::abi::WaitStatus;
use crate::boot::supervise;
use crate::debug::{DebugOptions, Log, LogSource};
use crate::machine::Machine;
use crate::net::contacts::ServerContacts;
use crate::{Launch, OutputLine, ProgramEvent, vfs};

/// The most disks in the cache. A variable in the command gives one for each of its values.
const ENTRIES_MAX: usize = 16;

/// A server has finished its first start once other hosts can reach it, and it has been silent for this
/// long. The temporary server that an entrypoint runs for its scripts listens only locally.
const SILENCE_MIN: Duration = Duration::from_secs(2);
/// While one of these runs, an entrypoint may have more to do.
const SCRIPT_PROGRAMS: [&str; 6] = ["ash", "bash", "busybox", "dash", "sh", "sleep"];
/// One that takes longer is stopped, and its first start is not shared.
const FIRST_START_MAX: Duration = Duration::from_secs(30);
/// A first start that writes less is too cheap to be worth replacing with a second one.
const FIRST_START_BYTES_MIN: u64 = 1 << 20;

/// What prepares a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Preparation {
    /// A command that exits with 0.
    Init,
    /// A server, which is stopped gracefully once it has started up. That may take this long at most.
    FirstStart(Duration),
}

/// What a preparation did.
struct InitResult {
    tree: Tree,
    duration: Duration,
    lines: Vec<(LogSource, String)>,
}

/// By key, oldest first. `None` if each seed has to run the command.
static CACHE: Mutex<VecDeque<(String, Option<Arc<InitResult>>)>> = Mutex::new(VecDeque::new());

/// Takes the time that `launch` takes, and returns its files. `None` if the host has to run it.
pub(super) async fn replay(host: &Host, launch: &Launch, kind: Preparation) -> Option<Tree> {
    // A copy of the project has too many inputs to compare.
    let isolation = host::simulated::isolation(host)
        .filter(|it| !launch.copies_project && !it.time_without_faults.is_zero())?;
    let log = Log::of(host);
    let debugging = host
        .attachment::<DebugOptions>()
        .filter(|options| options.gdb.is_some() || log.is_enabled(LogSource::Syscall));
    let is_logged = debugging.is_some();
    let result = match debugging {
        Some(options) => run_isolated(&isolation, launch, kind, Some(options)),
        None => look_up_or_run(host, &isolation, launch, kind),
    }?;
    if result.duration >= isolation.time_without_faults {
        return None;
    }
    host.clock().sleep(result.duration).await;
    for (source, text) in &result.lines {
        if !is_logged {
            log.write(*source, 0, 0, text);
        }
        host.emit(ProgramEvent::Printed { text: text.clone() });
    }
    Some(result.tree.clone())
}

fn look_up_or_run(
    host: &Host,
    isolation: &Isolation,
    launch: &Launch,
    kind: Preparation,
) -> Option<Arc<InitResult>> {
    let key = format!("{kind:?} {} {}", isolation.fingerprint, describe_inputs(launch));
    if let Some((_, result)) = CACHE.lock().iter().find(|(known, _)| *known == key) {
        return result.clone();
    }
    let result = run_isolated(isolation, launch, kind, None);
    // A cancelled run says nothing about the command, and must not change the seeds that follow.
    if host.raw_backend().is_run_cancelled() {
        return None;
    }
    let mut cache = CACHE.lock();
    if cache.len() == ENTRIES_MAX {
        cache.pop_front();
    }
    cache.push_back((key, result.clone()));
    result
}

fn run_isolated(
    isolation: &Isolation,
    launch: &Launch,
    kind: Preparation,
    attachment: Option<Attachment>,
) -> Option<Arc<InitResult>> {
    let slot = Arc::new(Mutex::new(None));
    let result = slot.clone();
    let launch = launch.clone();
    let task: IsolatedTask = Box::new(move |copy| {
        Box::pin(async move {
            let done = run(copy, launch, kind).await;
            *slot.lock() = done;
        })
    });
    let is_unremarkable = (isolation.run)(task, attachment);
    let result = result.lock().take();
    result.filter(|_| is_unremarkable).map(Arc::new)
}

/// The expanded command, its initial files, and the versions of the real files that it names.
fn describe_inputs(launch: &Launch) -> String {
    let program = &launch.program;
    let named = [&program.path].into_iter().chain(&program.args).chain(&program.shown);
    let version = |path| std::fs::metadata(path).and_then(|it| Ok((it.len(), it.modified()?))).ok();
    let versions: Vec<_> = named.map(version).collect();
    let command = (&program.path, &program.args, &program.env, &program.folder, &program.shown);
    let files = xxhash_rust::xxh3::xxh3_128(format!("{:?}", program.files).as_bytes());
    let copied = crate::launch::files::fingerprint(&launch.file_mappings);
    let host = (
        program.cores,
        &launch.project,
        &launch.hostname,
        launch.container.as_ref().map(|it| (it.fingerprint(), it.instance.recreation_count)),
        &launch.extra_hosts,
    );
    format!("{command:?} {versions:?} {files} {copied} {host:?}")
}

/// The output so far, with its times.
type Lines = Arc<Mutex<Vec<(Mono, LogSource, String)>>>;

async fn run(host: Host, mut launch: Launch, kind: Preparation) -> Option<InitResult> {
    let scratch = vfs::scratch_disk(&host, &launch).ok()?;
    launch.scratch_disk = Some(scratch.clone());
    let contacts = ServerContacts::default();
    launch.record_contacts(&contacts);
    let has_read_identity = launch.has_read_identity.clone();
    let lines = Lines::default();
    let printed = lines.clone();
    let clock = host.clock();
    let listener = Arc::new(move |line: OutputLine<'_>| {
        let source = if line.is_stdout { LogSource::Stdout } else { LogSource::Stderr };
        let text = Some(line.text.to_string()).filter(|text| !text.is_empty());
        printed.lock().extend(text.map(|it| (clock.now(), source, it)));
        false
    });
    let started_at = host.now();
    let bytes_before = scratch.borrow().used_bytes();
    let stop_signal = launch.shutdown.signal;
    let started_up_at =
        (kind != Preparation::Init).then(|| stop_once_started_up(&mut launch, &lines, started_at));
    let exit = supervise(host.clone(), launch, Some(listener)).await.ok()?;
    let ended_at = match started_up_at {
        Some(time) => (*time.lock())?,
        None => host.now(),
    };
    let duration = ended_at.since(started_at);
    let is_complete = match kind {
        Preparation::Init => exit.status == WaitStatus::Exited(0),
        Preparation::FirstStart(limit) => {
            let killed = WaitStatus::Killed(stop_signal);
            [0, killed.shell_code()].contains(&exit.status.shell_code())
                && duration <= limit
                && scratch.borrow().used_bytes() >= bytes_before + FIRST_START_BYTES_MIN
        }
    };
    let lines = std::mem::take(&mut *lines.lock()).into_iter().filter(|(at, ..)| *at <= ended_at);
    let lines = lines.map(|(_, source, text)| (source, text)).collect();
    let tree = scratch.borrow().tree().clone();
    let suits_all_seeds = contacts.is_empty() && !has_read_identity.load(Ordering::Relaxed);
    (is_complete && suits_all_seeds).then_some(InitResult { tree, duration, lines })
}

/// Makes the server stop when its start is over. The result then holds the time of its last sign of that.
fn stop_once_started_up(
    launch: &mut Launch,
    lines: &Lines,
    started_at: Mono,
) -> Arc<Mutex<Option<Mono>>> {
    let result = Arc::new(Mutex::new(None));
    let started_up_at = result.clone();
    let lines = lines.clone();
    let reachable_since = Mutex::new(None);
    launch.companions.probe = None;
    launch.stop_condition = Some(Arc::new(move |machine: &Machine| {
        let now = machine.host.now();
        let mut since = reachable_since.lock();
        let is_scripted = machine.live_processes().iter().any(|process| {
            SCRIPT_PROGRAMS
                .iter()
                .any(|name| Path::new(&process.image().executable).ends_with(name))
        });
        *since = (machine.network.is_reachable() && !is_scripted).then(|| since.unwrap_or(now));
        let last_sign =
            since.map(|since| lines.lock().last().map_or(since, |(at, ..)| since.max(*at)));
        *started_up_at.lock() = last_sign.filter(|at| now.since(*at) >= SILENCE_MIN);
        started_up_at.lock().is_some() || now.since(started_at) >= FIRST_START_MAX
    }));
    result
}
