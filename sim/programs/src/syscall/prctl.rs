//! `prctl`. Source: prctl(2).

use super::argument::Address;
use super::credentials::control_capabilities;
use super::pass_to_real_kernel;
use crate::abi::{Errno, PrctlOption as Op, Ptr, Signal, SysResult};
use crate::context::Context;
use crate::process::NAME_BYTES_MAX;

/// The hints and privileges that are only stored: the options that set and get each, and its default.
const STORED: [(Op, Op, u64); 5] = [
    (Op::PR_SET_DUMPABLE, Op::PR_GET_DUMPABLE, 1),
    (Op::PR_SET_TIMERSLACK, Op::PR_GET_TIMERSLACK, 50_000),
    (Op::PR_SET_THP_DISABLE, Op::PR_GET_THP_DISABLE, 0),
    (Op::PR_SET_NO_NEW_PRIVS, Op::PR_GET_NO_NEW_PRIVS, 0),
    (Op::PR_SET_SECUREBITS, Op::PR_GET_SECUREBITS, 0),
];

pub fn prctl(ctx: &Context, op: Op, arg2: Address, arg3: Address) -> SysResult<u64> {
    let process = ctx.process();
    let result = Ptr::<i32>::new(arg2.0);
    match op {
        // The real name of a program that runs from a copy is the number of a descriptor.
        Op::PR_GET_NAME => {
            let mut name = ctx.thread.name.borrow().clone().into_bytes();
            name.resize(NAME_BYTES_MAX, 0);
            name.push(0);
            ctx.memory().write_bytes(arg2.0, &name)?;
        }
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
        Op::PR_GET_KEEPCAPS => return Ok(ctx.credentials().keeps_capabilities.into()),
        Op::PR_SET_KEEPCAPS => process.credentials.borrow_mut().keeps_capabilities = arg2.0 != 0,
        Op::PR_CAPBSET_READ | Op::PR_CAPBSET_DROP | Op::PR_CAP_AMBIENT => {
            return control_capabilities(ctx, op, arg2.0, arg3.0);
        }
        // These concern only debuggers.
        Op::PR_SET_VMA | Op::PR_SET_PTRACER => {}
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
