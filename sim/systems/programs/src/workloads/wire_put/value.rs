//! Large values. The history has only a value's label, such as `op7-c1*4096`. On the wire, the label is
//! padded to that size with letters that it determines.

use xxhash_rust::xxh3::xxh3_64;

/// The most characters of a damaged value that the history has.
const SHOWN_CHARS_MAX: usize = 40;
/// Separates the label from the padding.
const PADDING_MARK: char = '.';

/// The label of the value `name`, padded to `size` bytes if that is longer.
pub(super) fn label(name: String, size: u64) -> String {
    let padded = format!("{name}*{size}");
    if size > padded.len() as u64 { padded } else { name }
}

pub(super) fn size_of(label: &str) -> Option<usize> {
    label.rsplit_once('*')?.1.parse().ok()
}

/// The value that `label` stands for. Compression shrinks it by half at most.
pub(super) fn expand(label: &str) -> String {
    let Some(size) = size_of(label) else { return label.to_string() };
    let mut value = format!("{label}{PADDING_MARK}");
    let mut bits = xxh3_64(label.as_bytes());
    while value.len() < size {
        bits = xxh3_64(&bits.to_le_bytes());
        value.extend((0..16).map(|nibble| char::from(b'a' + (bits >> (4 * nibble) & 15) as u8)));
    }
    value.truncate(size);
    value
}

/// The inverse of [`expand`]. Anything else becomes a short text that is no label.
pub(super) fn abbreviate(value: &str) -> String {
    let label = value.split(PADDING_MARK).next().unwrap_or_default();
    if size_of(label) == Some(value.len()) && expand(label) == value {
        return label.to_string();
    }
    if let Some((half, other)) = value.split_at_checked(value.len() / 2)
        && half == other
        && half.starts_with("op")
    {
        return format!("{}, applied twice", abbreviate(half));
    }
    if value.len() <= SHOWN_CHARS_MAX && size_of(value).is_none() {
        return value.to_string();
    }
    let start: String = value.chars().take(SHOWN_CHARS_MAX).collect();
    format!("{start}... ({} bytes, damaged)", value.len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_the_intact_value_gives_its_label(size in 0u64..300, at: prop::sample::Index) {
            let label = label("op7-c1".into(), size);
            let value = expand(&label);
            prop_assert_eq!(value.len() as u64, if label.contains('*') { size } else { 6 });
            prop_assert_eq!(&abbreviate(&value), &label);
            let at = at.index(value.len());
            prop_assert_ne!(&abbreviate(&value[..at]), &label);
            let flipped = format!("{}\0{}", &value[..at], &value[at + 1..]);
            prop_assert_ne!(&abbreviate(&flipped), &label);
        }
    }
}
