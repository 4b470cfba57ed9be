//! The seccomp filter. The real kernel handles only syscalls that manage a process's own memory and
//! signal mask. Every other syscall, including unknown ones, stops the thread and goes to the
//! simulated kernel, so none reaches the real machine by accident.
//!
//! Not supported: 32-bit syscalls. The filter kills a process that makes one.

use std::collections::BTreeMap;
use std::io;
use std::sync::LazyLock;

use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch, apply_filter,
};
use syscalls::Sysno;

use super::placement::placed_bytes_min;
use super::vdso::SimulatorPages;
use super::{Memory, Tracee};
use crate::abi::structs::ToUser;

/// The syscalls that always go to the real kernel. None of them opens, writes, connects, waits or
/// reads a clock.
pub const NATIVE_SYSCALLS: &[Sysno] = &[
    Sysno::brk,
    Sysno::arch_prctl,
    Sysno::sigaltstack,
    Sysno::rt_sigreturn,
    Sysno::rt_sigprocmask,
];

/// The advice that every real kernel follows in the same way.
const NATIVE_ADVICE: [i32; 9] = [
    libc::MADV_DONTNEED,
    libc::MADV_NORMAL,
    libc::MADV_RANDOM,
    libc::MADV_DONTFORK,
    libc::MADV_DOFORK,
    libc::MADV_WIPEONFORK,
    libc::MADV_KEEPONFORK,
    libc::MADV_DONTDUMP,
    libc::MADV_DODUMP,
];
/// Whether the real kernel grants a larger mapping may depend on its memory.
pub const NATIVE_MAPPING_BYTES_MAX: u64 = 1 << 30;

/// The data of a stop at an `mmap` that is for the real kernel, but needs an address first.
pub const PLACE: u32 = 1;

/// Whether the filter lets a syscall through, at least with some arguments.
pub fn may_be_native(number: u64) -> bool {
    let mut all = NATIVE_SYSCALLS.iter().chain(&[Sysno::mmap, Sysno::mprotect, Sysno::madvise]);
    all.any(|syscall| syscall.id() as u64 == number)
}

/// The compiled BPF programs. If several stop a syscall, the tracer gets the data of the last.
pub struct Filter(Vec<BpfProgram>);

pub static FILTER: LazyLock<Filter> = LazyLock::new(Filter::compile);

impl Filter {
    fn compile() -> Filter {
        let mut allowed: BTreeMap<i64, Vec<SeccompRule>> =
            NATIVE_SYSCALLS.iter().map(|syscall| (syscall.id().into(), vec![])).collect();
        // Executable memory is intercepted, because its code may contain `rdrand`.
        let is_not_executable = || argument_bits(2, libc::PROT_EXEC, 0);
        // `MAP_FIXED` is intercepted, because it could replace a stub of the simulator, and
        // `MAP_SHARED` because it changes the identity of futexes. For the rest, see
        // `MapRequest::inject`.
        let intercepted = libc::MAP_FIXED
            | libc::MAP_SHARED
            | libc::MAP_POPULATE
            | libc::MAP_LOCKED
            | libc::MAP_HUGETLB;
        let is_anonymous = argument_bits(3, libc::MAP_ANONYMOUS | intercepted, libc::MAP_ANONYMOUS);
        let is_small = length(SeccompCmpOp::Le, NATIVE_MAPPING_BYTES_MAX);
        let rule = |conditions| vec![SeccompRule::new(conditions).expect("it has a condition")];
        allowed.insert(libc::SYS_mmap, rule(vec![is_anonymous, is_small, is_not_executable()]));
        allowed.insert(libc::SYS_mprotect, rule(vec![is_not_executable()]));
        let advice =
            NATIVE_ADVICE.iter().flat_map(|advice| rule(vec![argument_bits(2, -1, *advice)]));
        allowed.insert(libc::SYS_madvise, advice.collect());
        assert!(allowed.keys().all(|number| may_be_native(*number as u64)));
        let otherwise = SeccompAction::Trace(0);
        let filter =
            SeccompFilter::new(allowed, otherwise, SeccompAction::Allow, TargetArch::x86_64);
        let main = filter.and_then(BpfProgram::try_from).expect("the rules are constant");
        let is_placed = rule(vec![length(SeccompCmpOp::Ge, placed_bytes_min())]);
        Filter(vec![intercept_only(libc::SYS_mmap, is_placed, PLACE), main])
    }

    /// Installs the filter on the calling thread, without allocating.
    pub fn apply(&self) -> bool {
        self.0.iter().all(|program| apply_filter(program).is_ok())
    }
}

/// Without `rules`, it intercepts `syscall` whatever its arguments are.
fn intercept_only(syscall: i64, rules: Vec<SeccompRule>, data: u32) -> BpfProgram {
    let filter = SeccompFilter::new(
        [(syscall, rules)].into(),
        SeccompAction::Allow,
        SeccompAction::Trace(data),
        TargetArch::x86_64,
    );
    filter.and_then(BpfProgram::try_from).expect("the rules are constant")
}

/// Adds a filter to all threads of a process, so that every `mprotect` stops them.
pub fn intercept_mprotect(tracee: &Tracee, pages: SimulatorPages) -> io::Result<()> {
    let program = intercept_only(libc::SYS_mprotect, Vec::new(), 0);
    // A `struct sock_fprog`, and then the instructions to which it points.
    let mut bytes = [program.len() as u64, pages.scratch() + 16].to_bytes();
    for step in program {
        bytes.extend([step.code.to_bytes(), vec![step.jt, step.jf], step.k.to_bytes()].concat());
    }
    Memory(tracee.host_tid).write_bytes(pages.scratch(), &bytes)?;
    let args =
        [libc::SECCOMP_SET_MODE_FILTER.into(), libc::SECCOMP_FILTER_FLAG_TSYNC, pages.scratch()];
    tracee.inject_at_any_stop(pages.syscall_instruction(), Sysno::seccomp, &args)
}

/// Compares the length of an `mmap` with `bytes`.
fn length(comparison: SeccompCmpOp, bytes: u64) -> SeccompCondition {
    SeccompCondition::new(1, SeccompCmpArgLen::Qword, comparison, bytes)
        .expect("the index is below 6")
}

/// The condition `args[index] & mask == value`.
fn argument_bits(index: u8, mask: i32, value: i32) -> SeccompCondition {
    let comparison = SeccompCmpOp::MaskedEq((mask as u32).into());
    SeccompCondition::new(index, SeccompCmpArgLen::Dword, comparison, value as u64)
        .expect("the index is below 6")
}
