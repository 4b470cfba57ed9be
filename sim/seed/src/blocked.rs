//! Describes the threads of programs that are waiting in a syscall, for a liveness failure.

use host::NoteKind;
use host::human::format_seconds;
use host::simulated::BlockedThread;
use record::evidence::RunNote;

use crate::shared::RunHandle;

/// The most lines for one host. Threads that wait in the same way share a line.
const LINES_PER_HOST_MAX: usize = 8;
/// The most threads that are named in one line.
const THREADS_PER_LINE_MAX: usize = 3;

/// Keeps the state of all hosts' threads, unless an earlier wait has already been given up.
pub(crate) fn record_blocked_threads(run_handle: RunHandle) {
    let host_count = {
        let world = run_handle.world();
        if world.env.blocked_threads.is_some() || world.env.thread_inspectors.is_empty() {
            return;
        }
        world.env.hosts.len()
    };
    let lines: String = (0..host_count).map(|host| describe_host(run_handle, host)).collect();
    let mut world = run_handle.world();
    let text = format!("the threads that were waiting in a syscall{lines}");
    let note = RunNote::new(NoteKind::Blocked, world.now(), world.env.hosts[0].name(), text);
    world.env.blocked_threads = Some(note);
}

/// Returns a line for each way in which the host's threads wait, oldest first, each after a newline.
pub(crate) fn describe_host(run_handle: RunHandle, host: usize) -> String {
    let world = run_handle.world();
    let name = world.env.hosts[host].name().to_string();
    if world.env.hosts.is_node(host) && !world.env.hosts[host].has_process() {
        return format!("\n{name}  has no process");
    }
    let Some(inspector) = world.env.thread_inspectors.get(&host).cloned() else {
        return String::new();
    };
    drop(world);
    let mut threads = inspector();
    threads.sort_by_key(|thread| (thread.since_ns, thread.tid));
    let mut groups: Vec<Vec<BlockedThread>> = Vec::new();
    for thread in threads {
        match groups.iter_mut().find(|group| group[0].syscall == thread.syscall) {
            Some(group) => group.push(thread),
            None => groups.push(vec![thread]),
        }
    }
    let mut lines: Vec<String> =
        groups.iter().take(LINES_PER_HOST_MAX).map(|group| describe_group(group)).collect();
    let omitted: usize = groups.iter().skip(LINES_PER_HOST_MAX).map(Vec::len).sum();
    if omitted > 0 {
        lines.push(host::human::count_with_noun(omitted, "more threads"));
    }
    lines.iter().map(|line| format!("\n{name}  {line}")).collect()
}

fn describe_group(threads: &[BlockedThread]) -> String {
    let named = threads.iter().take(THREADS_PER_LINE_MAX);
    let mut names: Vec<String> = named.map(|it| format!("{}[{}]", it.name, it.tid)).collect();
    if threads.len() > THREADS_PER_LINE_MAX {
        names.push(format!("{} more", threads.len() - THREADS_PER_LINE_MAX));
    }
    let oldest = &threads[0];
    format!("{} in {} since {}", names.join(", "), oldest.syscall, format_seconds(oldest.since_ns))
}
