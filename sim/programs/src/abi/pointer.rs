//! Typed addresses in a program's memory.

use std::marker::PhantomData;

/// The address of a `T` in a program's memory. `tracer::Memory` reads and writes through it.
pub struct Ptr<T> {
    pub address: u64,
    pointee: PhantomData<fn() -> T>,
}

impl<T> Clone for Ptr<T> {
    fn clone(&self) -> Ptr<T> {
        *self
    }
}

impl<T> Copy for Ptr<T> {}

impl<T> Ptr<T> {
    pub const NULL: Ptr<T> = Ptr::new(0);

    pub const fn new(address: u64) -> Ptr<T> {
        Ptr { address, pointee: PhantomData }
    }

    pub fn is_null(self) -> bool {
        self.address == 0
    }

    /// The element at `index` of an array that starts here.
    pub fn element(self, index: usize) -> Ptr<T> {
        Ptr::new(self.address.wrapping_add((index * size_of::<T>()) as u64))
    }

    /// The field at `offset`. `_accessor` only determines its type. Use [`field`].
    pub fn field_at<F>(self, offset: usize, _accessor: fn(&T) -> &F) -> Ptr<F> {
        Ptr::new(self.address.wrapping_add(offset as u64))
    }
}

/// Returns a pointer to a field of a struct: `field!(message, msghdr.msg_flags)`.
macro_rules! field {
    ($pointer:expr, $type:ident . $field:ident) => {
        $pointer.field_at(std::mem::offset_of!($type, $field), |value: &$type| &value.$field)
    };
}
pub(crate) use field;
