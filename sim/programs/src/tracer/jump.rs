//! A jump that the simulator has written into a program's code.

use std::io;
use std::ops::Range;

use super::Memory;

/// The length of `jmp rel32`.
pub const JUMP_BYTES: usize = 5;
pub const JMP_REL32: u8 = 0xe9;

/// A jump to a stub, and the code that it replaces.
#[derive(Clone)]
pub struct Jump {
    pub address: u64,
    pub code: Vec<u8>,
    pub original_code: Vec<u8>,
    /// The address of the stub.
    pub stub: u64,
}

impl Jump {
    pub fn range(&self) -> Range<u64> {
        self.address..self.address + self.code.len() as u64
    }

    /// Writes the stub and then the jump.
    pub fn install(&self, memory: Memory, stub_code: &[u8]) -> io::Result<()> {
        memory.patch([(self.stub, stub_code), (self.address, &self.code)])
    }

    /// Restores the program's code, unless that has been unmapped.
    pub fn remove(&self, memory: Memory) -> io::Result<()> {
        let is_present =
            memory.read_bytes(self.address, self.code.len()).as_ref() == Ok(&self.code);
        memory.patch(is_present.then_some((self.address, &self.original_code)))
    }
}
