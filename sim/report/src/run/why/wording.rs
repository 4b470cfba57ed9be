//! The words for the shares of a latency.

use host::human::format_thousands;
use host::program::SYSCALL_WORK;
use performance::critical_path::{Place, Share, Wait};
use performance::series::OperationClass;

use crate::run::labels::HostLabels;

/// The places that are named make up at least this much of their share.
const NAMED_PLACES_SHARE: f64 = 0.85;
const NAMED_PLACES_MAX: usize = 3;
const POLLING_TIMERS_MIN: f64 = 10.0;

pub(super) fn class_name(class: OperationClass) -> &'static str {
    match class {
        OperationClass::Write => "write",
        OperationClass::Read => "read",
        OperationClass::Other => "command",
    }
}

pub(super) fn host_name(host: &str, labels: &HostLabels) -> String {
    if host == "clients" { "a client".into() } else { labels.label(host).to_string() }
}

fn describe_places(places: &[Place], labels: &HostLabels) -> String {
    let is_link = places.iter().any(|place| place.to.is_some());
    let mut covered = 0.0;
    let needed = places.iter().take_while(|place| {
        let is_needed = covered < NAMED_PLACES_SHARE;
        covered += place.fraction;
        is_needed
    });
    let name = |place: &Place| match &place.to {
        Some(to) => format!("{} to {}", host_name(&place.host, labels), host_name(to, labels)),
        None if is_link => format!("{} connecting", host_name(&place.host, labels)),
        None => host_name(&place.host, labels),
    };
    let mut names: Vec<String> = needed.map(name).collect();
    let others = names.split_off(names.len().min(NAMED_PLACES_MAX));
    let more = if others.is_empty() { "" } else { " and others" };
    names.join(", ") + more
}

/// Says how often an operation has this wait, if that is more often than one would assume.
pub(super) fn describe_repeats(share: &Share) -> String {
    let usual = match share.wait {
        Wait::Network => 2.0,
        Wait::Fsync | Wait::DiskRead | Wait::Timer | Wait::Nagle => 1.0,
        // A program's syscalls and busy loops are charged in arbitrary pieces.
        Wait::Computing if !share.thread.is_empty() && !share.subject.contains(' ') => 1.0,
        _ => return String::new(),
    };
    let times = share.times.round();
    if share.wait == Wait::Timer && share.queue.is_none() && times >= POLLING_TIMERS_MIN {
        format!(", {} in a row, perhaps polling for something else", format_thousands(times as u64))
    } else if times > usual {
        format!(", {} in a row", format_thousands(times as u64))
    } else {
        String::new()
    }
}

/// Says what the time is spent on, and where.
pub(crate) fn describe_share(share: &Share, labels: &HostLabels) -> String {
    let at = describe_places(&share.places, labels);
    // A file's name may have a line break, which would split the share's line.
    let subject = &*share.subject.replace('\n', "\\n");
    let doer = match (share.thread.as_str(), subject) {
        (only, "") | ("", only) => only.to_string(),
        (thread, what) => format!("`{thread}` in {what}"),
    };
    let file = match subject {
        "" => "the file system".to_string(),
        "/" => "the root directory".to_string(),
        name if name.ends_with('/') => format!("the directory {name}"),
        name => name.to_string(),
    };
    let wait = match share.wait {
        Wait::Computing if subject == SYSCALL_WORK => format!("CPU time of syscalls on {at}"),
        Wait::Computing if doer.is_empty() => format!("computing on {at}"),
        Wait::Computing => format!("computing on {at} ({doer})"),
        Wait::CoreQueue => format!("queued for a core on {at}"),
        Wait::Timer if at == "a client" => "a client's own sleep, timeout or backoff".to_string(),
        Wait::Timer => format!("a timer on {at} ({doer})"),
        Wait::NoLeader => "waiting or retrying without a leader".to_string(),
        Wait::OtherClient => {
            format!("waiting on {at} until another client's request comes, as for a batch")
        }
        Wait::Fsync => format!("fsync of {file} on {at}"),
        Wait::DiskWrite => format!("disk bandwidth on {at}, writing out {file}"),
        Wait::DiskRead => format!("reading {file} from the disk on {at}"),
        Wait::PageCache => format!("reading or writing {file} in the page cache on {at}"),
        Wait::DiskQueue if subject.is_empty() => format!("queued at the disk on {at}"),
        Wait::DiskQueue => format!("queued at the disk on {at}, behind I/O of {file}"),
        Wait::DiskFault => format!("a stalled or slowed disk on {at}, in I/O of {file}"),
        Wait::Network if share.places.iter().all(|it| it.to.is_none()) => {
            format!("connecting from {at}")
        }
        Wait::Network => format!("network latency ({at})"),
        Wait::Bandwidth => format!("link bandwidth ({at})"),
        Wait::Retransmission => format!("packet loss or a partition ({at})"),
        Wait::Nagle => format!("Nagle's algorithm, waiting for an ACK ({at})"),
        Wait::NoResponse => {
            format!("waiting on {at} for a connection that is silent or read slowly")
        }
        Wait::GarbageCollection => format!("garbage collection on {at}"),
        Wait::Paused => format!("a paused process on {at}"),
        Wait::ThreadFault => format!("a fault that holds a thread or steals its CPU on {at}"),
        Wait::Scheduling => format!("waking up threads and polling tasks on {at}"),
        Wait::Unattributed => "not attributed".to_string(),
    };
    let Some(queue) = &share.queue else { return wait };
    let host = host_name(&queue.host, labels);
    let thread = &queue.thread;
    let behind = if wait.starts_with("queued") { "which is" } else { "behind" };
    if queue.is_lock {
        format!("`{thread}` on {host} queued for a lock or a worker, {behind} {wait}")
    } else {
        format!("queued for `{thread}` on {host}, {behind} {wait}")
    }
}
