//! Counters in a spin loop: values that change in each iteration without affecting its course.

use std::collections::BTreeSet;

use iced_x86::{InstructionInfoFactory, Mnemonic, Register};

use super::trace::{Interruption, Location, Step, Stepper, Trace, flags, is_read, is_write};
use crate::tracer::instructions::{general_registers, register_values};

/// Checks that the values in `changed`, and all that are derived from them, are only copied and
/// added to in `iteration`. If so, no branch or address depends on them, and every later iteration
/// executes the same instructions. Returns the addresses of the instructions that use the values.
pub fn counting_instructions(
    iteration: &Trace,
    mut changed: BTreeSet<Location>,
) -> Option<BTreeSet<u64>> {
    let mut info = InstructionInfoFactory::new();
    loop {
        let mut varying = changed.clone();
        let mut addresses = BTreeSet::new();
        for step in &iteration.steps {
            if propagate(step, &mut varying, &mut info)? {
                addresses.insert(step.instruction.ip());
            }
        }
        if varying.is_subset(&changed) {
            return Some(addresses);
        }
        changed.extend(varying);
    }
}

/// Updates the locations that vary between iterations for one instruction, and returns whether it
/// reads one. Returns `None` if it does anything but linear arithmetic with a varying value.
fn propagate(
    step: &Step,
    varying: &mut BTreeSet<Location>,
    info: &mut InstructionInfoFactory,
) -> Option<bool> {
    use Mnemonic::{Add, Cdqe, Dec, Inc, Lea, Mov, Movsxd, Pop, Push, Sub, Xadd};
    let instruction = &step.instruction;
    let info = info.info(instruction);
    let location = |register: Register| {
        register.is_gpr().then(|| Location::Register(register.full_register().number()))
    };
    let bytes = |ranges: &[(u64, usize)]| -> Vec<Location> {
        ranges.iter().flat_map(|(at, len)| *at..at + *len as u64).map(Location::Byte).collect()
    };
    let address_registers = info.used_memory().iter().flat_map(|used| [used.base(), used.index()]);
    if address_registers.filter_map(location).any(|register| varying.contains(&register)) {
        return None;
    }
    let registers_read = info.used_registers().iter().filter(|used| is_read(used.access()));
    let mut inputs = registers_read
        .filter_map(|used| location(used.register()))
        .chain(flags(instruction.rflags_read()))
        .chain(bytes(&step.reads));
    let is_varying = inputs.any(|input| varying.contains(&input));
    let is_linear = matches!(
        instruction.mnemonic(),
        Add | Sub | Inc | Dec | Xadd | Lea | Mov | Movsxd | Cdqe | Push | Pop
    );
    if is_varying && !is_linear {
        return None;
    }
    let mut outputs = bytes(&step.writes);
    outputs.extend(flags(instruction.rflags_modified()));
    for used in info.used_registers().iter().filter(|used| is_write(used.access())) {
        let register = used.register();
        let moves_stack_pointer = register == Register::RSP && instruction.is_stack_instruction();
        // A partial or conditional write leaves part of the old value in place.
        let replaces_value = register.size() >= 4 && used.access() != iced_x86::OpAccess::CondWrite;
        if !moves_stack_pointer && (is_varying || replaces_value) {
            outputs.extend(location(register));
        }
    }
    for output in outputs {
        if is_varying {
            varying.insert(output);
        } else {
            varying.remove(&output);
        }
    }
    Some(is_varying)
}

/// A register, or an integer in memory that the loop writes.
#[derive(Clone, Copy)]
enum Cell {
    Register(usize),
    Memory { address: u64, len: usize },
}

impl Cell {
    fn bits(self) -> u32 {
        match self {
            Cell::Register(_) => 64,
            Cell::Memory { len, .. } => 8 * len as u32,
        }
    }
}

/// The values of everything that may be a counter, at one point of the loop.
pub struct Snapshot(Vec<(Cell, u64)>);

impl Snapshot {
    pub fn take(stepper: &Stepper<'_>, iteration: &Trace) -> Result<Snapshot, Interruption> {
        let registers = register_values(stepper.registers).into_iter().enumerate();
        let mut cells: Vec<_> = registers.map(|(i, value)| (Cell::Register(i), value)).collect();
        // Wider writes come from vector registers, which do not change.
        for &(address, len) in iteration.written.iter().filter(|(_, len)| *len <= 8) {
            let mut value = [0; 8];
            value[..len].copy_from_slice(&stepper.memory().read_bytes(address, len)?);
            cells.push((Cell::Memory { address, len }, u64::from_le_bytes(value)));
        }
        Ok(Snapshot(cells))
    }

    /// The signed change of each cell.
    pub fn increments_since(&self, earlier: &Snapshot) -> Vec<i64> {
        let increment = |(&(cell, now), &(_, before)): (&(Cell, u64), &(Cell, u64))| {
            let unused_bits = 64 - cell.bits();
            (now.wrapping_sub(before) as i64) << unused_bits >> unused_bits
        };
        self.0.iter().zip(&earlier.0).map(increment).collect()
    }

    /// A number that grows by one in each iteration, also when counters wrap. It is derived from the
    /// counter that takes longest to repeat, assuming that a register has only 32 bits.
    pub fn iteration_count(&self, increments: &[i64]) -> u64 {
        let counters = self.0.iter().zip(increments).filter(|(_, increment)| **increment != 0);
        let period_bits = |cell: Cell, increment: i64| {
            cell.bits().min(32).saturating_sub(increment.trailing_zeros())
        };
        let slowest = counters.max_by_key(|((cell, _), increment)| period_bits(*cell, **increment));
        slowest.map_or(0, |((_, value), increment)| wrapping_quotient(*value, *increment))
    }

    /// Sets the counters to their values after `iterations` more iterations.
    pub fn extrapolate(
        &self,
        stepper: &mut Stepper<'_>,
        increments: &[i64],
        iterations: u64,
    ) -> Result<(), Interruption> {
        let counters = self.0.iter().zip(increments).filter(|(_, increment)| **increment != 0);
        for ((cell, value), increment) in counters {
            let value = value.wrapping_add((*increment as u64).wrapping_mul(iterations));
            match *cell {
                Cell::Register(index) => *general_registers(&mut stepper.registers)[index] = value,
                Cell::Memory { address, len } => {
                    stepper.memory().write_bytes(address, &value.to_le_bytes()[..len])?
                }
            }
        }
        Ok(stepper.store_registers()?)
    }
}

/// The number of times that `increment` was added to reach `value`, in wrapping arithmetic.
fn wrapping_quotient(value: u64, increment: i64) -> u64 {
    let shift = increment.trailing_zeros();
    let odd = (increment >> shift) as u64;
    // Newton's method doubles the correct bits of the inverse, of which `odd` itself has three.
    let refine =
        |inverse: u64, _| inverse.wrapping_mul(2u64.wrapping_sub(odd.wrapping_mul(inverse)));
    (value >> shift).wrapping_mul((0..5).fold(odd, refine))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn quotient_counts_additions_across_wraps(start: u64, increment: i64, additions: u32) {
            prop_assume!(increment.trailing_zeros() <= 32);
            let end = start.wrapping_add((increment as u64).wrapping_mul(additions.into()));
            let counted = wrapping_quotient(end, increment).wrapping_sub(wrapping_quotient(start, increment));
            prop_assert_eq!(counted as u32, additions);
        }
    }
}
