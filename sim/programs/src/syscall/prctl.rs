//! `prctl`. Source: prctl(2).

use super::argument::Address;
use super::pass_to_real_kernel;
use crate::abi::{Errno, PrctlOption as Op, Ptr, Signal, SysResult};
use crate::context::Context;
use crate::process::NAME_BYTES_MAX;

/// The hints and privileges that are only stored: the options that set and get each, and its default.
const STORED: [(Op, Op, u64); 6] = [
    (Op::PR_SET_DUMPABLE, Op::PR_GET_DUMPABLE, 1),
    (Op::PR_SET_TIMERSLACK, Op::PR_GET_TIMERSLACK, 50_000),
    (Op::PR_SET_THP_DISABLE, Op::PR_GET_THP_DISABLE, 0),
    (Op::PR_SET_KEEPCAPS, Op::PR_GET_KEEPCAPS, 0),
    (Op::PR_SET_NO_NEW_PRIVS, Op::PR_GET_NO_NEW_PRIVS, 0),
    (Op::PR_SET_SECUREBITS, Op::PR_GET_SECUREBITS, 0),
];

pub fn prctl(ctx: &Context, op: Op, arg2: Address) -> SysResult<u64> {
    let process = ctx.process();
    let result = Ptr::<i32>::new(arg2.0);
    match op {
        Op::PR_GET_NAME => _ = pass_to_real_kernel(ctx)?,
        Op::PR_SET_NAME => {
            pass_to_real_kernel(ctx)?;
            let mut bytes = [0; NAME_BYTES_MAX];
            ctx.memory().read_into(arg2.0, &mut bytes);
            let name = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
            ctx.thread.name.replace(String::from_utf8_lossy(name).into_owned());
        }
        Op::PR_GET_PDEATHSIG => ctx.memory().write(result, process.parent_death_signal.get().0)?,
        Op::PR_SET_PDEATHSIG => {
            let signal = Signal(arg2.0 as i32);
            signal.validate()?;
            process.parent_death_signal.set(signal);
        }
        Op::PR_GET_CHILD_SUBREAPER => {
            ctx.memory().write(result, process.is_subreaper.get().into())?
        }
        Op::PR_SET_CHILD_SUBREAPER => process.is_subreaper.set(arg2.0 != 0),
        Op::PR_GET_SECCOMP => return Ok(libc::SECCOMP_MODE_DISABLED.into()),
        // A label for debuggers, and privileges that no process has.
        Op::PR_SET_VMA | Op::PR_SET_PTRACER | Op::PR_CAPBSET_DROP | Op::PR_CAP_AMBIENT => {}
        _ if STORED.iter().any(|(set, ..)| *set == op) => {
            process.stored_options.borrow_mut().insert(op, arg2.0);
        }
        _ if let Some((set, _, default)) = STORED.iter().find(|(_, get, _)| *get == op) => {
            return Ok(*process.stored_options.borrow().get(set).unwrap_or(default));
        }
        _ => return Err(ctx.refuse(format_args!("prctl({op})"), Errno::EINVAL)),
    }
    Ok(0)
}
