//! The seccomp filter. The real kernel handles only syscalls that manage a thread's own memory and
//! signals. Every other syscall, including unknown ones, stops the thread and goes to the simulated
//! host, so none reaches the real machine by accident.
//!
//! Not supported: 32-bit syscalls. The filter kills a process that makes one.

use std::collections::BTreeMap;

use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch, apply_filter,
};

/// Calls that reach the kernel. None of them opens, writes, connects, waits or tells the time.
pub const NATIVE: &[i64] = &[
    libc::SYS_brk,
    libc::SYS_mprotect,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_madvise,
    libc::SYS_mlock,
    libc::SYS_munlock,
    libc::SYS_membarrier,
    libc::SYS_arch_prctl,
    libc::SYS_sigaltstack,
    libc::SYS_rt_sigreturn,
    libc::SYS_rt_sigprocmask,
];

/// The filter in the kernel's language.
pub struct Filter(BpfProgram);

impl Filter {
    pub fn new() -> Filter {
        let mut rules: BTreeMap<i64, Vec<SeccompRule>> =
            NATIVE.iter().map(|call| (*call, vec![])).collect();
        rules.insert(libc::SYS_mmap, vec![anonymous()]);
        let filter = SeccompFilter::new(
            rules,
            SeccompAction::Trace(0),
            SeccompAction::Allow,
            TargetArch::x86_64,
        );
        Filter(filter.and_then(BpfProgram::try_from).expect("the rules are constants"))
    }

    /// Puts this thread under the filter; allocates nothing.
    pub fn apply(&self) -> bool {
        apply_filter(&self.0).is_ok()
    }
}

/// Memory that belongs to no file.
fn anonymous() -> SeccompRule {
    let flag = libc::MAP_ANONYMOUS as u64;
    let fourth =
        SeccompCondition::new(3, SeccompCmpArgLen::Dword, SeccompCmpOp::MaskedEq(flag), flag);
    SeccompRule::new(vec![fourth.expect("a constant")]).expect("one condition")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::entries;

    #[test]
    fn no_call_that_the_host_answers_is_native() {
        let answered = |call: &&i64| entries().any(|entry| entry.number == **call);
        assert_eq!(NATIVE.iter().find(answered), None);
    }
}
