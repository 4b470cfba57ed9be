//! The binary encoding of the commands, responses and snapshots that brokers replicate. Fields are
//! written in sequence, numbers in little endian and booleans as 0 or 1. A plain string or `Vec`
//! must be the last field and extends to the end of the input. A [`Label`], a [`List`] and `Bytes`
//! are length-prefixed and can appear anywhere. Stored signed numbers are never negative, except
//! for Kafka's error codes.
//!
//! `coded!` declares an enum whose variants are encoded as a tag and their fields, so the encoder
//! and the decoder come from one definition. Callers enforce their own size limits.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

/// A type with a binary encoding.
pub(crate) trait Coded: Sized {
    fn put(&self, out: &mut Vec<u8>);
    /// Decodes a value from the front of `from` and advances it. Returns `None` if the input is
    /// truncated or invalid.
    fn take(from: &mut &[u8]) -> Option<Self>;
}

macro_rules! numbers {
    ($($number:ty: $put:ident $take:ident;)+) => {$(
        impl Coded for $number {
            fn put(&self, out: &mut Vec<u8>) {
                out.$put(*self as _);
            }

            fn take(from: &mut &[u8]) -> Option<$number> {
                <$number>::try_from(from.$take().ok()?).ok()
            }
        }
    )+};
}

numbers! {
    u8: put_u8 try_get_u8;
    u32: put_u32_le try_get_u32_le;
    u64: put_u64_le try_get_u64_le;
    u128: put_u128_le try_get_u128_le;
    i16: put_i32_le try_get_i32_le;
    i32: put_u32_le try_get_u32_le;
    i64: put_u64_le try_get_u64_le;
}

impl Coded for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(*self));
    }

    fn take(from: &mut &[u8]) -> Option<bool> {
        u8::take(from).filter(|byte| *byte < 2).map(|byte| byte == 1)
    }
}

impl Coded for Arc<str> {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_slice(self.as_bytes());
    }

    fn take(from: &mut &[u8]) -> Option<Arc<str>> {
        std::str::from_utf8(std::mem::take(from)).ok().map(Into::into)
    }
}

impl<T: Coded> Coded for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.iter().for_each(|one| one.put(out));
    }

    fn take(from: &mut &[u8]) -> Option<Vec<T>> {
        let mut all = Vec::new();
        while !from.is_empty() {
            all.push(T::take(from)?);
        }
        Some(all)
    }
}

/// A short, length-prefixed string. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Label(Arc<str>);

impl Label {
    /// Returns a shared reference to the string.
    pub(crate) fn shared(&self) -> Arc<str> {
        self.0.clone()
    }
}

impl From<&str> for Label {
    fn from(text: &str) -> Label {
        Label(text.into())
    }
}

impl Deref for Label {
    type Target = str;
    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl Coded for Label {
    fn put(&self, out: &mut Vec<u8>) {
        // Strings in Kafka's protocol always fit in a 16-bit length.
        out.put_u16_le(self.len() as u16);
        out.put_slice(self.as_bytes());
    }

    fn take(from: &mut &[u8]) -> Option<Label> {
        let length = usize::from(from.try_get_u16_le().ok()?);
        std::str::from_utf8(from.split_off(..length)?).ok().map(Label::from)
    }
}

impl Coded for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.len() as u32);
        out.put_slice(self);
    }

    fn take(from: &mut &[u8]) -> Option<Bytes> {
        let length = u32::take(from)? as usize;
        from.split_off(..length).map(Bytes::copy_from_slice)
    }
}

impl<T: Coded> Coded for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|one| one.put(out));
    }

    fn take(from: &mut &[u8]) -> Option<Option<T>> {
        Some(if bool::take(from)? { Some(T::take(from)?) } else { None })
    }
}

/// A list prefixed with its element count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct List<T>(pub(crate) Vec<T>);

impl<T: Coded> Coded for List<T> {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.0.len() as u32);
        self.0.iter().for_each(|one| one.put(out));
    }

    fn take(from: &mut &[u8]) -> Option<List<T>> {
        (0..u32::take(from)?).map(|_| T::take(from)).collect::<Option<Vec<T>>>().map(List)
    }
}

macro_rules! tuples {
    ($($($one:ident)+;)+) => {$(
        #[allow(non_snake_case)]
        impl<$($one: Coded),+> Coded for ($($one,)+) {
            fn put(&self, out: &mut Vec<u8>) {
                let ($($one,)+) = self;
                $($one.put(out);)+
            }

            fn take(from: &mut &[u8]) -> Option<Self> {
                Some(($($one::take(from)?,)+))
            }
        }
    )+};
}

tuples! {
    A B;
    A B C;
    A B C D;
    A B C D E;
}

/// Implements `Coded` for a struct by encoding the listed fields in order.
macro_rules! coded_fields {
    ($name:ident { $($field:ident),+ }) => {
        impl $crate::coding::Coded for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)+
            }

            fn take(from: &mut &[u8]) -> Option<$name> {
                Some($name { $($field: $crate::coding::Coded::take(from)?),+ })
            }
        }
    };
}
pub(crate) use coded_fields;

/// Declares an enum and its encoding, in which each variant starts with the given tag byte.
macro_rules! coded {
    ($(#[$about:meta])* $name:ident {$(
        $(#[$doc:meta])* $number:literal $variant:ident { $($field:ident: $kind:ty),* }
    )+}) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub(crate) enum $name {
            $($(#[$doc])* $variant { $($field: $kind),* },)+
        }

        impl $name {
            /// Encodes the tag and the fields.
            pub(crate) fn encode(&self) -> Vec<u8> {
                let mut out = Vec::with_capacity(64);
                match self {
                    $($name::$variant { $($field),* } => {
                        out.push($number);
                        $($field.put(&mut out);)*
                    })+
                }
                out
            }

            /// Decodes `bytes`. Returns `None` if they are not a valid encoding in this version.
            pub(crate) fn decode(bytes: &[u8]) -> Option<$name> {
                let from = &mut &*bytes;
                let found = match u8::take(from)? {
                    $($number => $name::$variant { $($field: Coded::take(from)?),* },)+
                    _ => return None,
                };
                from.is_empty().then_some(found)
            }
        }
    };
}
pub(crate) use coded;
