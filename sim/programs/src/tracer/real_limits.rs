//! The limits and settings of the real kernel. Programs get the same limits wherever they run, as far
//! as the user's hard limits allow. What remains different becomes a warning.

use std::io;
use std::sync::LazyLock;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit, setrlimit};

use super::HostPid;

/// The stack limit with which programs start. The layout of an address space depends on it.
pub const STACK_BYTES: u64 = 8 << 20;
const UNLIMITED: u64 = u64::MAX;

/// The limits whose effects the simulator cannot notice, with their flags of `ulimit`.
const SILENT_LIMITS: [(Resource, char, u64); 5] = [
    (Resource::Stack, 's', STACK_BYTES),
    (Resource::As, 'v', UNLIMITED),
    (Resource::Data, 'd', UNLIMITED),
    (Resource::Cpu, 't', UNLIMITED),
    (Resource::Sigpending, 'i', 2048),
];

/// A setting in `/proc/sys/vm`, and whether a value of it changes what `mmap` does.
type Setting = (&'static str, fn(u64) -> bool);
const SETTINGS: [Setting; 3] = [
    ("overcommit_memory", |mode| mode == 2),
    ("legacy_va_layout", |is_on| is_on != 0),
    ("max_map_count", |count| count < 65_530),
];

fn hard_limit(resource: Resource) -> u64 {
    getrlimit(resource).maximum.unwrap_or(UNLIMITED)
}

/// A soft limit that is as close to `wanted` as the hard limit allows.
fn closest(resource: Resource, wanted: u64) -> Rlimit {
    let hard = hard_limit(resource);
    Rlimit { current: Some(wanted.min(hard)), maximum: Some(hard) }
}

/// Gives the calling process the limits of a new program. It does not allocate.
pub(super) fn reset() -> io::Result<()> {
    use Resource::{As, Core, Cpu, Data, Nofile, Nproc, Sigpending, Stack};
    let raised = [As, Data, Cpu, Nofile, Nproc, Sigpending].map(|resource| (resource, UNLIMITED));
    for (resource, wanted) in raised.into_iter().chain([(Stack, STACK_BYTES), (Core, 0)]) {
        setrlimit(resource, closest(resource, wanted))?;
    }
    Ok(())
}

/// Sets a soft limit of a program. Returns whether the real kernel allowed all of it.
pub fn set(process: HostPid, resource: Resource, limit: u64) -> bool {
    prlimit(Pid::from_raw(process), resource, closest(resource, limit)).is_ok()
        && limit <= hard_limit(resource)
}

/// Lets the simulator open as many files as it may, because it holds those of its programs. Returns
/// the limits and settings that may still change a run.
pub fn prepare_simulator() -> &'static [String] {
    static DIFFERENCES: LazyLock<Vec<String>> = LazyLock::new(|| {
        // A program that then runs out of real descriptors gets a warning.
        let _ = setrlimit(Resource::Nofile, closest(Resource::Nofile, UNLIMITED));
        let low =
            SILENT_LIMITS.iter().filter(|(resource, _, wanted)| hard_limit(*resource) < *wanted);
        let limits = low.map(|(_, flag, _)| format!("`ulimit -H{flag}`"));
        // It applies to the copies of mapped files.
        let file_size = getrlimit(Resource::Fsize).current.map(|_| "`ulimit -f`".to_string());
        let settings = SETTINGS.iter().filter_map(|(name, is_unusual)| {
            let text = std::fs::read_to_string(format!("/proc/sys/vm/{name}")).ok()?;
            is_unusual(text.trim().parse().ok()?).then(|| format!("`vm.{name}`"))
        });
        limits.chain(file_size).chain(settings).collect()
    });
    &DIFFERENCES
}
