//! Single-steps a thread, and records which registers and memory each instruction touches.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use iced_x86::{
    FlowControl, Instruction, InstructionInfoFactory, Mnemonic, OpAccess, Register, UsedMemory,
};

use crate::abi::{Errno, Signal};
use crate::tracer::instructions::{STATUS_FLAGS, decode, register_values};
use crate::tracer::{Memory, Registers, Stop, Tracee, WATCHDOG_SIGNAL, sys};

/// The bytes of the `XSAVE` area that describe its format and not the registers.
const XSAVE_METADATA: std::ops::Range<usize> = 464..576;

/// Why stepping cannot continue.
pub enum Interruption {
    /// The next instruction cannot be part of a provable loop, or the budget is spent.
    Unprovable,
    Stopped(Stop),
    Failed(io::Error),
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Interruption {
        Interruption::Failed(error)
    }
}

impl From<Errno> for Interruption {
    fn from(_: Errno) -> Interruption {
        Interruption::Unprovable
    }
}

/// A thread that is being single-stepped.
pub struct Stepper<'a> {
    tracee: &'a Tracee,
    before_step: &'a dyn Fn() -> io::Result<()>,
    pub registers: Registers,
}

impl<'a> Stepper<'a> {
    pub fn new(
        tracee: &'a Tracee,
        before_step: &'a dyn Fn() -> io::Result<()>,
    ) -> io::Result<Stepper<'a>> {
        Ok(Stepper { tracee, before_step, registers: tracee.registers()? })
    }

    pub fn memory(&self) -> Memory {
        Memory(self.tracee.host_tid)
    }

    /// Executes `count` instructions.
    pub fn advance(&mut self, count: usize) -> Result<(), Interruption> {
        for _ in 0..count {
            (self.before_step)()?;
            while let Some(stop) = self.tracee.step(Signal::NONE)? {
                if stop != Stop::Signal(WATCHDOG_SIGNAL) {
                    return Err(Interruption::Stopped(stop));
                }
            }
        }
        self.registers = self.tracee.registers()?;
        Ok(())
    }

    pub fn store_registers(&self) -> io::Result<()> {
        sys::set_registers(self.tracee.host_tid, &self.registers)
    }

    fn vector_registers(&self) -> io::Result<Vec<u8>> {
        let mut state = sys::vector_registers(self.tracee.host_tid)?;
        state.drain(XSAVE_METADATA);
        Ok(state)
    }
}

/// A place that holds part of a thread's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Location {
    /// A general-purpose register, by its encoding.
    Register(usize),
    /// A status flag, as one bit of `iced_x86::RflagsBits`.
    Flag(u32),
    Byte(u64),
}

/// One executed instruction.
pub struct Step {
    pub instruction: Instruction,
    /// The general-purpose registers before it.
    registers: [u64; 16],
    /// The memory that it read, as addresses and lengths.
    pub reads: Vec<(u64, usize)>,
    pub writes: Vec<(u64, usize)>,
}

/// Consecutive instructions, and the state before the first.
pub struct Trace {
    pub steps: Vec<Step>,
    initial_registers: Registers,
    initial_vector_registers: Vec<u8>,
    /// The distinct ranges of memory that were written.
    pub written: BTreeSet<(u64, usize)>,
    /// Whether an atomic instruction has changed memory, as taking a lock does.
    pub has_atomic_change: bool,
    /// The content of the written bytes before the first step.
    initial_bytes: BTreeMap<u64, u8>,
    decoded: BTreeMap<u64, Instruction>,
    info: InstructionInfoFactory,
}

impl Trace {
    pub fn begin(stepper: &Stepper<'_>) -> io::Result<Trace> {
        Ok(Trace {
            steps: Vec::new(),
            initial_registers: stepper.registers,
            initial_vector_registers: stepper.vector_registers()?,
            written: BTreeSet::new(),
            has_atomic_change: false,
            initial_bytes: BTreeMap::new(),
            decoded: BTreeMap::new(),
            info: InstructionInfoFactory::new(),
        })
    }

    /// Executes and records the next instruction.
    pub fn record_step(&mut self, stepper: &mut Stepper<'_>) -> Result<(), Interruption> {
        let memory = stepper.memory();
        let rip = stepper.registers.rip;
        let instruction = *self.decoded.entry(rip).or_insert_with(|| decode(memory, rip));
        if !is_safe_to_step(&instruction) {
            return Err(Interruption::Unprovable);
        }
        let registers = register_values(stepper.registers);
        let mut step = Step { instruction, registers, reads: Vec::new(), writes: Vec::new() };
        for used in self.info.info(&instruction).used_memory() {
            let range = accessed_range(&instruction, used, &stepper.registers)
                .ok_or(Interruption::Unprovable)?;
            step.reads.extend(is_read(used.access()).then_some(range));
            step.writes.extend(is_write(used.access()).then_some(range));
        }
        for &(address, len) in &step.writes {
            if self.written.insert((address, len)) {
                for (address, byte) in (address..).zip(memory.read_bytes(address, len)?) {
                    self.initial_bytes.entry(address).or_insert(byte);
                }
            }
        }
        let is_atomic = instruction.has_lock_prefix() || instruction.mnemonic() == Mnemonic::Xchg;
        let target = step.writes.first().copied().filter(|_| is_atomic);
        let content = || target.map(|(address, len)| memory.read_bytes(address, len));
        let before = content();
        self.steps.push(step);
        stepper.advance(1)?;
        self.has_atomic_change |= content() != before;
        Ok(())
    }

    pub fn is_back_at_start(&self, stepper: &Stepper<'_>) -> bool {
        let initial = &self.initial_registers;
        stepper.registers.rip == initial.rip && stepper.registers.rsp == initial.rsp
    }

    pub fn has_same_vector_registers(&self, stepper: &Stepper<'_>) -> io::Result<bool> {
        Ok(stepper.vector_registers()? == self.initial_vector_registers)
    }

    /// Whether [`Trace::changes`] is empty. This is much cheaper if it is not.
    pub fn is_unchanged(&self, stepper: &Stepper<'_>) -> bool {
        let initial = self.initial_registers;
        // In reverse, the stack comes first, where a loop's variables are.
        register_values(initial) == register_values(stepper.registers)
            && (initial.eflags ^ stepper.registers.eflags) & STATUS_FLAGS == 0
            && self.written.iter().rev().all(|range| self.changed_bytes(stepper, *range).is_empty())
    }

    fn changed_bytes(&self, stepper: &Stepper<'_>, (address, len): (u64, usize)) -> Vec<Location> {
        let bytes = stepper.memory().read_bytes(address, len).unwrap_or_default();
        let changed = (address..).zip(bytes).filter(|(at, byte)| self.initial_bytes[at] != *byte);
        changed.map(|(address, _)| Location::Byte(address)).collect()
    }

    /// The locations whose content differs from that before the first step.
    pub fn changes(&self, stepper: &Stepper<'_>) -> BTreeSet<Location> {
        let mut changes = self.changed_registers(stepper);
        changes.extend(self.written.iter().flat_map(|range| self.changed_bytes(stepper, *range)));
        changes
    }

    /// The registers and flags among [`Trace::changes`].
    pub fn changed_registers(&self, stepper: &Stepper<'_>) -> BTreeSet<Location> {
        let before = register_values(self.initial_registers);
        let now = register_values(stepper.registers);
        let mut changes: BTreeSet<Location> =
            (0..16).filter(|i| before[*i] != now[*i]).map(Location::Register).collect();
        if (self.initial_registers.eflags ^ stepper.registers.eflags) & STATUS_FLAGS != 0 {
            changes.extend(flags(u32::MAX));
        }
        changes
    }

    /// The memory that was read, as addresses and lengths. Adjacent ranges are merged.
    pub fn ranges_read(&self) -> Vec<(u64, usize)> {
        let reads: BTreeSet<_> = self.steps.iter().flat_map(|step| &step.reads).collect();
        let mut ranges: Vec<(u64, usize)> = Vec::new();
        for &(address, len) in reads {
            match ranges.last_mut() {
                Some((start, merged_len)) if address <= *start + *merged_len as u64 => {
                    *merged_len = (*merged_len).max((address - *start) as usize + len);
                }
                _ => ranges.push((address, len)),
            }
        }
        ranges
    }

    /// Picks the same step of a loop's iteration wherever in the loop the trace began: the lowest
    /// instruction that is executed once, or else the lowest unique state.
    pub fn canonical_step(&self, has_counters: bool) -> Option<usize> {
        let by_address = self.lowest_unique(|step| step.instruction.ip());
        let by_state = || self.lowest_unique(|step| (step.instruction.ip(), step.registers));
        by_address.or_else(|| by_state().filter(|_| !has_counters))
    }

    fn lowest_unique<K: Ord>(&self, key: impl Fn(&Step) -> K) -> Option<usize> {
        let mut indices: BTreeMap<K, Option<usize>> = BTreeMap::new();
        for (index, step) in self.steps.iter().enumerate() {
            indices.entry(key(step)).and_modify(|unique| *unique = None).or_insert(Some(index));
        }
        indices.into_values().flatten().next()
    }
}

/// The status flags among `bits`, which are `iced_x86::RflagsBits`.
pub fn flags(bits: u32) -> impl Iterator<Item = Location> {
    (0..6).map(|index| 1 << index).filter(move |flag| bits & flag != 0).map(Location::Flag)
}

pub fn is_read(access: OpAccess) -> bool {
    use OpAccess::{CondRead, Read, ReadCondWrite, ReadWrite};
    matches!(access, Read | CondRead | ReadWrite | ReadCondWrite)
}

pub fn is_write(access: OpAccess) -> bool {
    use OpAccess::{CondWrite, ReadCondWrite, ReadWrite, Write};
    matches!(access, Write | CondWrite | ReadWrite | ReadCondWrite)
}

/// Whether an instruction stays in user space, gives the same result every time, and cannot see
/// the trap flag.
fn is_safe_to_step(instruction: &Instruction) -> bool {
    use FlowControl::{Exception, Interrupt, XbeginXabortXend};
    use Mnemonic::*;
    !matches!(instruction.flow_control(), Interrupt | Exception | XbeginXabortXend)
        && !matches!(
            instruction.mnemonic(),
            Syscall
                | Sysenter
                | Pushf
                | Pushfq
                | Popf
                | Popfq
                | Iretq
                | Rdtsc
                | Rdtscp
                | Rdrand
                | Rdseed
        )
}

/// The address and length of a memory access, if both can be computed.
fn accessed_range(
    instruction: &Instruction,
    used: &UsedMemory,
    registers: &Registers,
) -> Option<(u64, usize)> {
    let address = used.virtual_address(0, |register, _, _| match register {
        Register::FS => Some(registers.fs_base),
        Register::GS => Some(registers.gs_base),
        Register::ES | Register::CS | Register::SS | Register::DS => Some(0),
        _ if register.is_gpr() => {
            Some(register_values(*registers)[register.full_register().number()])
        }
        _ => None,
    })?;
    // A step of a repeated string instruction moves one element.
    let size = if instruction.is_string_instruction() {
        instruction.memory_size()
    } else {
        used.memory_size()
    };
    Some((address, size.size())).filter(|(_, len)| *len > 0)
}
