//! The binary encoding of the commands, responses and snapshots that brokers replicate. Fields are
//! written in sequence, numbers in little endian and booleans as 0 or 1. A plain string or `Vec`
//! must be the last field and extends to the end of the input. A [`PrefixedString`], a
//! [`CountedList`] and `Bytes` are length-prefixed and can appear anywhere. Stored signed numbers
//! are never negative, except for Kafka's error codes.
//!
//! `coded!` declares an enum whose variants are encoded as a tag and their fields, so the encoder
//! and the decoder come from one definition. Callers enforce their own size limits.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

/// A type with a binary encoding.
pub(crate) trait BinaryCodec: Sized {
    fn encode_into(&self, out: &mut Vec<u8>);
    /// Decodes a value from the front of `from` and advances it. Returns `None` if the input is
    /// truncated or invalid.
    fn decode_from(from: &mut &[u8]) -> Option<Self>;
}

macro_rules! numbers {
    ($($number:ty: $put:ident $take:ident;)+) => {$(
        impl BinaryCodec for $number {
            fn encode_into(&self, out: &mut Vec<u8>) {
                out.$put(*self as _);
            }

            fn decode_from(from: &mut &[u8]) -> Option<$number> {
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

impl BinaryCodec for bool {
    fn encode_into(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(*self));
    }

    fn decode_from(from: &mut &[u8]) -> Option<bool> {
        u8::decode_from(from).filter(|byte| *byte < 2).map(|byte| byte == 1)
    }
}

impl BinaryCodec for Arc<str> {
    fn encode_into(&self, out: &mut Vec<u8>) {
        out.put_slice(self.as_bytes());
    }

    fn decode_from(from: &mut &[u8]) -> Option<Arc<str>> {
        std::str::from_utf8(std::mem::take(from)).ok().map(Into::into)
    }
}

impl<T: BinaryCodec> BinaryCodec for Vec<T> {
    fn encode_into(&self, out: &mut Vec<u8>) {
        self.iter().for_each(|one| one.encode_into(out));
    }

    fn decode_from(from: &mut &[u8]) -> Option<Vec<T>> {
        let mut all = Vec::new();
        while !from.is_empty() {
            all.push(T::decode_from(from)?);
        }
        Some(all)
    }
}

/// A short, length-prefixed string. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PrefixedString(Arc<str>);

impl PrefixedString {
    /// Returns a shared reference to the string.
    pub(crate) fn to_arc(&self) -> Arc<str> {
        self.0.clone()
    }
}

impl From<&str> for PrefixedString {
    fn from(text: &str) -> PrefixedString {
        PrefixedString(text.into())
    }
}

impl Deref for PrefixedString {
    type Target = str;
    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for PrefixedString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&**self, f)
    }
}

impl BinaryCodec for PrefixedString {
    fn encode_into(&self, out: &mut Vec<u8>) {
        // Strings in Kafka's protocol always fit in a 16-bit length.
        out.put_u16_le(self.len() as u16);
        out.put_slice(self.as_bytes());
    }

    fn decode_from(from: &mut &[u8]) -> Option<PrefixedString> {
        let length = usize::from(from.try_get_u16_le().ok()?);
        std::str::from_utf8(from.split_off(..length)?).ok().map(PrefixedString::from)
    }
}

impl BinaryCodec for Bytes {
    fn encode_into(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.len() as u32);
        out.put_slice(self);
    }

    fn decode_from(from: &mut &[u8]) -> Option<Bytes> {
        let length = u32::decode_from(from)? as usize;
        from.split_off(..length).map(Bytes::copy_from_slice)
    }
}

impl<T: BinaryCodec> BinaryCodec for Option<T> {
    fn encode_into(&self, out: &mut Vec<u8>) {
        self.is_some().encode_into(out);
        self.iter().for_each(|one| one.encode_into(out));
    }

    fn decode_from(from: &mut &[u8]) -> Option<Option<T>> {
        Some(if bool::decode_from(from)? { Some(T::decode_from(from)?) } else { None })
    }
}

/// A list prefixed with its element count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CountedList<T>(pub(crate) Vec<T>);

impl<T: BinaryCodec> BinaryCodec for CountedList<T> {
    fn encode_into(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.0.len() as u32);
        self.0.iter().for_each(|one| one.encode_into(out));
    }

    fn decode_from(from: &mut &[u8]) -> Option<CountedList<T>> {
        (0..u32::decode_from(from)?)
            .map(|_| T::decode_from(from))
            .collect::<Option<Vec<T>>>()
            .map(CountedList)
    }
}

macro_rules! tuples {
    ($($($one:ident)+;)+) => {$(
        #[allow(non_snake_case)]
        impl<$($one: BinaryCodec),+> BinaryCodec for ($($one,)+) {
            fn encode_into(&self, out: &mut Vec<u8>) {
                let ($($one,)+) = self;
                $($one.encode_into(out);)+
            }

            fn decode_from(from: &mut &[u8]) -> Option<Self> {
                Some(($($one::decode_from(from)?,)+))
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

/// Implements `BinaryCodec` for a struct by encoding the listed fields in order.
macro_rules! coded_fields {
    ($name:ident { $($field:ident),+ }) => {
        impl $crate::coding::BinaryCodec for $name {
            fn encode_into(&self, out: &mut Vec<u8>) {
                $(self.$field.encode_into(out);)+
            }

            fn decode_from(from: &mut &[u8]) -> Option<$name> {
                Some($name { $($field: $crate::coding::BinaryCodec::decode_from(from)?),+ })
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
                        $($field.encode_into(&mut out);)*
                    })+
                }
                out
            }

            /// Decodes `bytes`. Returns `None` if they are not a valid encoding in this version.
            pub(crate) fn decode(bytes: &[u8]) -> Option<$name> {
                let from = &mut &*bytes;
                let found = match u8::decode_from(from)? {
                    $($number => $name::$variant { $($field: BinaryCodec::decode_from(from)?),* },)+
                    _ => return None,
                };
                from.is_empty().then_some(found)
            }
        }
    };
}
pub(crate) use coded;
