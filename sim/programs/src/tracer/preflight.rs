//! Finds out whether the real machine can run programs, by tracing one process. Otherwise every seed
//! would fail, and seem to blame the user's program.

use std::arch::x86_64::__cpuid;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::sync::LazyLock;

use util::{Invalid, invalid};

use super::confined::is_confined;
use super::{HostPid, Memory, child, reap, seccomp, sys};
use crate::abi::Signal;

/// The first kernel with `close_range`. Older ones work if it was backported.
const KERNEL_MIN: [u32; 2] = [5, 9];
const UNCONFINED: &str = "start the container with `--security-opt seccomp=unconfined`";

/// Fails, with the reason and what to do, if this machine cannot run programs.
pub fn check_machine() -> Result<(), Invalid> {
    static RESULT: LazyLock<Result<(), String>> = LazyLock::new(|| {
        let facts = Facts::read();
        // An emulator may abort on the trial's `clone`.
        let trial =
            if facts.is_emulated { Err(io::ErrorKind::Unsupported.into()) } else { trial() };
        Ok(trial.map_err(|error| {
            invalid!("this machine cannot run programs: {}", facts.explain(&error.to_string()))
        })?)
    });
    Ok(RESULT.clone()?)
}

fn trial() -> io::Result<()> {
    if is_confined() && !sys::can_set_memory_map() {
        return Err(io::Error::other("neither `personality` nor `PR_SET_MM_MAP` is available"));
    }
    let process = child::spawn(c"/", File::open("/dev/null")?.as_fd(), &seccomp::FILTER)?;
    let result = access_memory(process);
    sys::kill(process, Signal::SIGKILL);
    reap(process);
    result
}

/// Tries each way in which the tracer accesses the memory of a stopped process.
fn access_memory(process: HostPid) -> io::Result<()> {
    let failed = |step: &str, error: io::Error| io::Error::other(format!("{step} failed: {error}"));
    let syscall = sys::intercepted_syscall(process);
    let address =
        syscall.map_err(|error| failed("`PTRACE_GET_SYSCALL_INFO`", error))?.return_address;
    let mut byte = [0];
    if sys::read_memory(process, address, &mut byte) == 0 {
        return Err(failed("`process_vm_readv`", io::Error::last_os_error()));
    }
    // A new process shares the simulator's memory.
    let mut scratch = 0_u8;
    if sys::write_memory(process, &raw mut scratch as u64, &byte) == 0 {
        return Err(failed("`process_vm_writev`", io::Error::last_os_error()));
    }
    Memory(process).patch([(address, byte)]).map_err(|error| failed("writing /proc/PID/mem", error))
}

/// The usual reasons for a failed trial.
#[derive(Default)]
struct Facts {
    is_emulated: bool,
    kernel_release: String,
    is_traced: bool,
    /// The value of `kernel.yama.ptrace_scope`.
    ptrace_scope: u32,
    has_seccomp_filter: bool,
}

impl Facts {
    fn read() -> Facts {
        let read =
            |path: &str| std::fs::read_to_string(path).unwrap_or_default().trim().to_string();
        let status = read("/proc/self/status");
        let is_set = |field: &str| {
            status.lines().any(|line| line.strip_prefix(field).is_some_and(|it| it.trim() != "0"))
        };
        let has_seccomp_filter = is_set("Seccomp:");
        // Emulators fake `uname`, but pass this file through. Old kernels do not have it.
        let is_foreign_kernel = !["", "x86_64"].contains(&read("/proc/sys/kernel/arch").as_str());
        let brand = __cpuid(0x8000_0002);
        let is_rosetta =
            [brand.eax, brand.ebx, brand.ecx].map(u32::to_le_bytes).concat() == b"VirtualApple";
        Facts {
            is_emulated: is_foreign_kernel || is_rosetta || sys::lacks_ptrace_and_seccomp(),
            kernel_release: sys::kernel_release(),
            is_traced: is_set("TracerPid:"),
            ptrace_scope: read("/proc/sys/kernel/yama/ptrace_scope").parse().unwrap_or(0),
            has_seccomp_filter,
        }
    }

    /// Returns the likely reason for `failure`, and the advice on a second line.
    fn explain(&self, failure: &str) -> String {
        let Facts { kernel_release: release, ptrace_scope: scope, .. } = self;
        let version: Vec<u32> = release.split(['.', '-']).map_while(|it| it.parse().ok()).collect();
        let is_ptrace_denied = failure.contains(child::TRACE_STEP);
        let (reason, advice) = if self.is_emulated {
            (
                "x86-64 is emulated, as by Rosetta or qemu-user on Apple Silicon, without the \
                 `ptrace` and seccomp features that they need"
                    .into(),
                "Use an x86-64 machine, or a virtual machine with an x86-64 kernel".into(),
            )
        } else if failure.contains(child::START_STEP) {
            (
                failure.into(),
                "Raise the limit on processes, or the container's `--pids-limit`".into(),
            )
        } else if is_ptrace_denied && self.is_traced {
            (
                "the simulator is being traced, and a process can have only one tracer".into(),
                "Run it without `strace -f` or a debugger that follows forks".into(),
            )
        } else if is_ptrace_denied && *scope >= 2 {
            let advice = if *scope == 2 {
                "Run `sudo sysctl kernel.yama.ptrace_scope=1`, or start the container with \
                 `--cap-add SYS_PTRACE`"
            } else {
                "Set it to 1 in /etc/sysctl.d and reboot"
            };
            (
                format!("`kernel.yama.ptrace_scope` is {scope}, which forbids `ptrace`"),
                advice.into(),
            )
        } else if version[..] < KERNEL_MIN[..] {
            let [major, minor] = KERNEL_MIN;
            (
                format!("Linux {release} is too old ({failure})"),
                format!("Use Linux {major}.{minor} or later; a container has its host's kernel"),
            )
        } else if self.has_seccomp_filter {
            (
                format!("a seccomp profile is active, and {failure}"),
                format!("Use the default profile of a current Docker, or {UNCONFINED}"),
            )
        } else {
            (
                failure.into(),
                "Allow that in the machine's SELinux, AppArmor or sandbox policy".into(),
            )
        };
        format!("{reason}.\n{advice}. Scenarios with only Rust nodes still run here.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Yama is global to a machine, so no test turns it on.
    #[test]
    fn yama_is_blamed_only_where_it_forbids_ptrace() {
        let explain = |ptrace_scope, failure| {
            let kernel_release = "5.15.0-92-generic".into();
            Facts { ptrace_scope, kernel_release, has_seccomp_filter: true, ..Facts::default() }
                .explain(failure)
        };
        assert!(explain(1, child::TRACE_STEP).contains(UNCONFINED));
        assert!(explain(2, child::TRACE_STEP).contains("sysctl kernel.yama.ptrace_scope=1"));
        assert!(explain(3, child::TRACE_STEP).contains("reboot"));
        assert!(explain(2, "install a seccomp filter").contains(UNCONFINED));
    }
}
