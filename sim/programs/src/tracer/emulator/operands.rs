//! Reads and writes the operands of one instruction. `None` declines the instruction.

use std::ops::Range;

use iced_x86::{Instruction, OpKind, Register};

use super::arithmetic::Width;
use crate::abi::PAGE_BYTES;
use crate::tracer::instructions::{general_registers, register_values};
use crate::tracer::{Memory, Registers};

pub struct Operands<'a> {
    instruction: &'a Instruction,
    memory: Memory,
    pub registers: Registers,
    /// The memory that the instruction has written.
    pub stored: Option<Range<u64>>,
}

/// The position of `register` in its 64-bit register, in bits.
fn shift_of(register: Register) -> u32 {
    let is_high_byte =
        matches!(register, Register::AH | Register::BH | Register::CH | Register::DH);
    if is_high_byte { 8 } else { 0 }
}

impl<'a> Operands<'a> {
    pub fn new(instruction: &'a Instruction, registers: Registers, memory: Memory) -> Operands<'a> {
        Operands { instruction, memory, registers, stored: None }
    }

    /// The width of a general-purpose register, or of an integer in memory.
    pub fn width(&self, operand: u32) -> Option<Width> {
        let register = self.instruction.op_register(operand);
        match self.instruction.op_kind(operand) {
            OpKind::Register if register.is_gpr() => Width::of_bytes(register.size()),
            OpKind::Memory => Width::of_bytes(self.instruction.memory_size().size()),
            _ => None,
        }
    }

    pub fn address(&self, operand: u32) -> Option<u64> {
        self.instruction.virtual_address(operand, 0, |register, _, _| match register {
            Register::FS => Some(self.registers.fs_base),
            Register::GS => Some(self.registers.gs_base),
            Register::ES | Register::CS | Register::SS | Register::DS => Some(0),
            _ => self.register(register),
        })
    }

    fn register(&self, register: Register) -> Option<u64> {
        let width = Width::of_bytes(register.size()).filter(|_| register.is_gpr())?;
        let full = register_values(self.registers)[register.full_register().number()];
        Some(width.truncate(full >> shift_of(register)))
    }

    /// An immediate is sign-extended if its encoding says so, and anything else is zero-extended.
    pub fn read(&self, operand: u32) -> Option<u64> {
        match self.instruction.op_kind(operand) {
            OpKind::Register => self.register(self.instruction.op_register(operand)),
            OpKind::Memory => self.load(self.address(operand)?, self.width(operand)?),
            OpKind::NearBranch64 => Some(self.instruction.near_branch64()),
            _ => self.instruction.try_immediate(operand).ok(),
        }
    }

    pub fn write(&mut self, operand: u32, value: u64) -> Option<()> {
        let width = self.width(operand)?;
        if self.instruction.op_kind(operand) == OpKind::Memory {
            return self.store(self.address(operand)?, width, value);
        }
        let register = self.instruction.op_register(operand);
        let shift = shift_of(register);
        let full = &mut *general_registers(&mut self.registers)[register.full_register().number()];
        // Only a 32-bit write clears the rest of the register.
        let kept = if width == Width::DWORD { 0 } else { !(width.truncate(u64::MAX) << shift) };
        *full = *full & kept | width.truncate(value) << shift;
        Some(())
    }

    pub fn push(&mut self, value: u64) -> Option<()> {
        self.registers.rsp = self.registers.rsp.wrapping_sub(8);
        self.store(self.registers.rsp, Width::QWORD, value)
    }

    pub fn pop(&mut self) -> Option<u64> {
        let value = self.load(self.registers.rsp, Width::QWORD)?;
        self.registers.rsp += 8;
        Some(value)
    }

    fn load(&self, address: u64, width: Width) -> Option<u64> {
        let mut bytes = [0; 8];
        let len = self.memory.read_into(address, &mut bytes[..width.bytes()]);
        (len == width.bytes()).then(|| u64::from_le_bytes(bytes))
    }

    fn store(&mut self, address: u64, width: Width, value: u64) -> Option<()> {
        assert!(self.stored.is_none(), "an emulated instruction stores once");
        let len = width.bytes() as u64;
        // Such a store could fail after its first part.
        if address % PAGE_BYTES + len > PAGE_BYTES {
            return None;
        }
        self.memory.write_bytes(address, &value.to_le_bytes()[..width.bytes()]).ok()?;
        self.stored = Some(address..address + len);
        Some(())
    }
}
