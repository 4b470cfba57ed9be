//! Runs `init` once for all seeds of a process. It runs on a copy of the host with a fixed seed, and the
//! host itself only waits as long and prints the same. A seed is therefore the same whether or not an
//! earlier one has filled the cache.
//!
//! The host runs `init` itself if a fault could hit it, or if it fails, uses the network, reads the
//! machine id or the boot id, or does anything else that is reported.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use filesystem::Tree;
use host::backend::Attachment;
use host::internal::{IsolatedTask, Isolation};
use host::{Host, Mutex};

use crate::abi::WaitStatus;
use crate::boot::supervise;
use crate::debug::{DebugOptions, Log, LogSource};
use crate::net::contacts::ServerContacts;
use crate::{Launch, OutputLine, ProgramEvent, vfs};

/// The most disks in the cache. A variable in the command gives one for each of its values.
const ENTRIES_MAX: usize = 16;

/// What `init` did.
struct InitResult {
    tree: Tree,
    duration: Duration,
    lines: Vec<(LogSource, String)>,
}

/// By key, oldest first. `None` if each seed has to run the command.
static CACHE: Mutex<VecDeque<(String, Option<Arc<InitResult>>)>> = Mutex::new(VecDeque::new());

/// Takes the time that `init` takes, and returns its files. `None` if the host has to run it.
pub(super) async fn replay(host: &Host, launch: &Launch) -> Option<Tree> {
    // A copy of the project has too many inputs to compare.
    let isolation = host::internal::isolation(host).filter(|_| !launch.copies_project)?;
    let log = Log::of(host);
    let debugging = host
        .attachment::<DebugOptions>()
        .filter(|options| options.gdb.is_some() || log.is_enabled(LogSource::Syscall));
    let is_logged = debugging.is_some();
    let result = match debugging {
        Some(options) => run_isolated(&isolation, launch, Some(options)),
        None => look_up_or_run(host, &isolation, launch),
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

fn look_up_or_run(host: &Host, isolation: &Isolation, launch: &Launch) -> Option<Arc<InitResult>> {
    let key = format!("{} {}", isolation.fingerprint, describe_inputs(launch));
    if let Some((_, result)) = CACHE.lock().iter().find(|(known, _)| *known == key) {
        return result.clone();
    }
    let result = run_isolated(isolation, launch, None);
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
    attachment: Option<Attachment>,
) -> Option<Arc<InitResult>> {
    let slot = Arc::new(Mutex::new(None));
    let result = slot.clone();
    let launch = launch.clone();
    let task: IsolatedTask = Box::new(move |copy| {
        Box::pin(async move {
            let done = run(copy, launch).await;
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
        launch.container.as_ref().map(|it| it.fingerprint()),
    );
    format!("{command:?} {versions:?} {files} {copied} {host:?}")
}

async fn run(host: Host, mut launch: Launch) -> Option<InitResult> {
    let scratch = vfs::scratch_disk(&host, &launch).ok()?;
    launch.scratch_disk = Some(scratch.clone());
    let contacts = ServerContacts::default();
    launch.record_contacts(&contacts);
    let has_read_identity = launch.has_read_identity.clone();
    let lines = Arc::new(Mutex::new(Vec::new()));
    let printed = lines.clone();
    let listener = Arc::new(move |line: OutputLine<'_>| {
        let source = if line.is_stdout { LogSource::Stdout } else { LogSource::Stderr };
        let text = Some(line.text.to_string()).filter(|text| !text.is_empty());
        printed.lock().extend(text.map(|it| (source, it)));
        false
    });
    let started_at = host.now();
    let exit = supervise(host.clone(), launch, Some(listener)).await.ok()?;
    let lines = std::mem::take(&mut *lines.lock());
    let tree = scratch.borrow().tree().clone();
    let result = InitResult { tree, duration: host.now().since(started_at), lines };
    let suits_all_seeds = contacts.is_empty() && !has_read_identity.load(Ordering::Relaxed);
    (exit.status == WaitStatus::Exited(0) && suits_all_seeds).then_some(result)
}
