//! The values that clients write and read, and the 128-bit states that represent them in the
//! search. Absence counts as a value. Strings and lists are hashed item by item, so an append costs
//! only the appended part, and the hash of every prefix of a read is known.
//!
//! Hash collisions are not handled: states with equal hashes are treated as equal. With ten million
//! states, an accidental collision occurs once in 10^24 searches. A file crafted to collide only
//! misleads its own author.

use serde_json::Value;

/// A value in a history. JSON's `null` is `Absent`. A number without a fraction is an `Int` in any
/// notation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Datum {
    /// No value.
    Absent,
    /// `true` or `false`.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// A string.
    Text(String),
    /// A list.
    List(Vec<Datum>),
    /// Any other JSON, in its canonical spelling.
    Other(String),
}

impl Datum {
    /// Converts a JSON value.
    pub fn of(value: &Value) -> Datum {
        match value {
            Value::Null => Datum::Absent,
            Value::Bool(b) => Datum::Bool(*b),
            Value::String(text) => Datum::Text(text.clone()),
            Value::Array(items) => Datum::List(items.iter().map(Datum::of).collect()),
            Value::Number(n) => match (n.as_i64(), n.as_f64()) {
                (Some(n), _) => Datum::Int(n),
                // Below 2^53, a float without a fraction represents exactly one integer.
                (None, Some(f)) if f.fract() == 0.0 && f.abs() < 9.0e15 => Datum::Int(f as i64),
                _ => Datum::Other(value.to_string()),
            },
            Value::Object(_) => Datum::Other(value.to_string()),
        }
    }

    /// Returns this value with `item` appended. Strings are concatenated and lists grow by one
    /// item. An absent value acts as the empty list if `lists` is set or `item` is not a string,
    /// and otherwise as the empty string. Any other combination gives a list of both values.
    pub fn appended(&self, item: &Datum, lists: bool) -> Datum {
        match (self, item) {
            (Datum::Text(a), Datum::Text(b)) => Datum::Text(format!("{a}{b}")),
            (Datum::Absent, Datum::Text(b)) if !lists => Datum::Text(b.clone()),
            (Datum::Absent, item) => Datum::List(vec![item.clone()]),
            (Datum::List(items), item) => {
                let mut items = items.clone();
                items.push(item.clone());
                Datum::List(items)
            }
            (other, item) => Datum::List(vec![other.clone(), item.clone()]),
        }
    }
}

impl std::fmt::Display for Datum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Datum::Absent => f.write_str("absent"),
            Datum::Bool(b) => write!(f, "{b}"),
            Datum::Int(n) => write!(f, "{n}"),
            Datum::Text(text) => write!(f, "{}", Value::from(text.as_str())),
            Datum::Other(text) => f.write_str(text),
            Datum::List(items) => {
                f.write_str("[")?;
                for (i, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if i > 0 { ", " } else { "" })?;
                }
                f.write_str("]")
            }
        }
    }
}

/// The type of the value behind a state, which determines how appends apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    Absent,
    Text,
    List,
    Scalar,
}

/// The hashed form of a value, used by the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HashedValue {
    pub hash: u128,
    /// The number of items in a list or bytes in a string, otherwise 0.
    pub len: u64,
    pub value_type: ValueType,
}

/// Mixes a 64-bit word into a hash.
pub(crate) fn mix_hash(hash: u128, word: u64) -> u128 {
    let a = hash as u64;
    let b = (hash >> 64) as u64;
    let a = splitmix_finalize(a ^ word, 0x9e37_79b9_7f4a_7c15);
    let b = splitmix_finalize(
        b.rotate_left(23) ^ word.wrapping_add(a.rotate_left(32)),
        0xc2b2_ae3d_27d4_eb4f,
    );
    u128::from(b) << 64 | u128::from(a)
}

/// The splitmix64 finaliser, applied to `x + odd`.
fn splitmix_finalize(x: u64, odd: u64) -> u64 {
    let mut z = x.wrapping_add(odd);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

const EMPTY_TEXT_HASH: u128 = 0x7465_7874_0000_0001;
const EMPTY_LIST_HASH: u128 = 0x6c69_7374_0000_0002;

impl HashedValue {
    pub(crate) const ABSENT: HashedValue =
        HashedValue { hash: 0xab5e_0000, len: 0, value_type: ValueType::Absent };
    const EMPTY_LIST: HashedValue =
        HashedValue { hash: EMPTY_LIST_HASH, len: 0, value_type: ValueType::List };
    const EMPTY_TEXT: HashedValue =
        HashedValue { hash: EMPTY_TEXT_HASH, len: 0, value_type: ValueType::Text };

    pub(crate) fn of(datum: &Datum) -> HashedValue {
        let scalar = |tag: u64, word: u64| {
            let hash = mix_hash(mix_hash(0x5ca1_a700, tag), word);
            HashedValue { hash, len: 0, value_type: ValueType::Scalar }
        };
        match datum {
            Datum::Absent => HashedValue::ABSENT,
            Datum::Bool(b) => scalar(1, u64::from(*b)),
            Datum::Int(n) => scalar(2, *n as u64),
            Datum::Text(text) => HashedValue::EMPTY_TEXT.with_str_appended(text),
            Datum::List(items) => items
                .iter()
                .fold(HashedValue::EMPTY_LIST, |s, i| s.with_item_appended(HashedValue::of(i))),
            Datum::Other(text) => {
                let hash =
                    text.bytes().fold(mix_hash(0x5ca1_a700, 3), |h, b| mix_hash(h, u64::from(b)));
                HashedValue { hash, len: 0, value_type: ValueType::Scalar }
            }
        }
    }

    fn with_item_appended(self, item: HashedValue) -> HashedValue {
        let hash = mix_hash(mix_hash(self.hash, item.hash as u64), (item.hash >> 64) as u64);
        HashedValue { hash, len: self.len + 1, value_type: ValueType::List }
    }

    fn with_str_appended(self, more: &str) -> HashedValue {
        let hash = more.bytes().fold(self.hash, |h, b| mix_hash(h, u64::from(b)));
        HashedValue { hash, len: self.len + more.len() as u64, value_type: ValueType::Text }
    }

    /// The equivalent of `Datum::appended` for states. `state` is the state of `item`.
    pub(crate) fn appended(self, item: &Datum, state: HashedValue, lists: bool) -> HashedValue {
        match (self.value_type, item) {
            (ValueType::Text, Datum::Text(more)) => self.with_str_appended(more),
            (ValueType::Absent, Datum::Text(_)) if !lists => state,
            (ValueType::Absent, _) => HashedValue::EMPTY_LIST.with_item_appended(state),
            (ValueType::List, _) => self.with_item_appended(state),
            _ => HashedValue::EMPTY_LIST.with_item_appended(self).with_item_appended(state),
        }
    }

    /// Returns the hashes of all prefixes of a string or list, starting with the empty prefix.
    pub(crate) fn prefix_hashes(datum: &Datum) -> Vec<u128> {
        let mut state = match datum {
            Datum::Text(_) => HashedValue::EMPTY_TEXT,
            Datum::List(_) => HashedValue::EMPTY_LIST,
            _ => return Vec::new(),
        };
        let mut out = vec![state.hash];
        match datum {
            Datum::Text(text) => {
                for byte in text.bytes() {
                    state.hash = mix_hash(state.hash, u64::from(byte));
                    out.push(state.hash);
                }
            }
            Datum::List(items) => {
                for item in items {
                    state = state.with_item_appended(HashedValue::of(item));
                    out.push(state.hash);
                }
            }
            _ => {}
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn arb_datum() -> impl Strategy<Value = Datum> {
        let leaf = prop_oneof![
            Just(Datum::Absent),
            any::<bool>().prop_map(Datum::Bool),
            (-3_i64..3).prop_map(Datum::Int),
            "[ab]{0,3}".prop_map(Datum::Text),
        ];
        leaf.prop_recursive(2, 8, 3, |inner| {
            prop::collection::vec(inner, 0..3).prop_map(Datum::List)
        })
    }

    proptest! {
        #[test]
        fn states_are_equal_when_values_are(a in arb_datum(), b in arb_datum()) {
            prop_assert_eq!(HashedValue::of(&a) == HashedValue::of(&b), a == b);
        }

        #[test]
        fn state_append_matches_value_append(a in arb_datum(), b in arb_datum(), lists in any::<bool>()) {
            let state = HashedValue::of(&a).appended(&b, HashedValue::of(&b), lists);
            prop_assert_eq!(state, HashedValue::of(&a.appended(&b, lists)));
        }

        #[test]
        fn prefix_hashes_match_hashes_of_prefixes(text in "[ab]{0,6}", cut in 0_usize..7) {
            let cut = cut.min(text.len());
            let begins = HashedValue::prefix_hashes(&Datum::Text(text.clone()));
            prop_assert_eq!(begins.len(), text.len() + 1);
            let head = Datum::Text(text[..cut].to_string());
            prop_assert_eq!(begins[cut], HashedValue::of(&head).hash);
        }
    }
}
