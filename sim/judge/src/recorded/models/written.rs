//! The values that the writes to one key can produce, regardless of which writes are current. The
//! `stale-reads` and `durable` levels compare reads with them.
//!
//! A value is a base (the initial value, or that of an overwrite) followed by appended items. A
//! query takes time about linear in the size of the value.

use std::collections::{BTreeMap, BTreeSet};

use crate::datum::Datum;
use crate::recorded::edn::abbreviated_edn;
use crate::recorded::view::OpView;

/// An operation that may have replaced the key's value.
pub(super) struct Overwrite<'a> {
    pub view: &'a OpView<'a>,
    pub value: &'a Datum,
    /// The value that a compare-and-set must have found.
    pub expected: Option<&'a Datum>,
}

/// Why no writes can produce a value.
pub(super) enum Unwritten<'a> {
    Value(&'a Datum),
    Element(&'a Datum),
    Duplicate(&'a Datum),
}

impl Unwritten<'_> {
    pub(super) fn anomaly_name(&self) -> &'static str {
        match self {
            Unwritten::Value(_) | Unwritten::Element(_) => "unexpected",
            Unwritten::Duplicate(_) => "duplicate",
        }
    }

    /// Those of `appends` that added the offending element. A report shows them beside the read.
    pub(super) fn related_ops<'a>(
        &self,
        appends: impl Iterator<Item = (usize, &'a Datum)>,
    ) -> Vec<usize> {
        let (Unwritten::Element(element) | Unwritten::Duplicate(element)) = self else {
            return Vec::new();
        };
        appends.filter(|(_, item)| item == element).map(|(op_index, _)| op_index).collect()
    }

    /// The object of "the read found".
    pub(super) fn describe(&self) -> String {
        match self {
            Unwritten::Value(value) => format!(
                "{}, which had not been written, or only by a failed operation",
                abbreviated_edn(value)
            ),
            Unwritten::Element(item) => format!(
                "the element {}, which was never added, or only by a failed operation",
                abbreviated_edn(item)
            ),
            Unwritten::Duplicate(item) => {
                format!("the element {} more often than it was added", abbreviated_edn(item))
            }
        }
    }
}

/// The items that follow a value's base, or `None` if several sequences produce the value.
pub(super) type AppendedItems<'a> = Option<Vec<&'a Datum>>;

/// Strings or lists, indexed to find those that are a prefix of another.
struct PrefixIndex<'a, T> {
    values: BTreeMap<&'a [T], &'a Datum>,
    lengths: BTreeSet<usize>,
}

impl<'a, T: Ord> PrefixIndex<'a, T> {
    fn new(values: impl Iterator<Item = (&'a [T], &'a Datum)>) -> Self {
        let values: BTreeMap<_, _> = values.collect();
        PrefixIndex { lengths: values.keys().map(|items| items.len()).collect(), values }
    }

    /// Returns each indexed prefix of `items` with its length, shortest first.
    fn prefixes_of(&self, items: &'a [T]) -> impl Iterator<Item = (usize, &'a Datum)> {
        let lengths = self.lengths.range(..=items.len());
        lengths.filter_map(move |len| Some((*len, *self.values.get(&items[..*len])?)))
    }
}

/// An index of the writes to one key.
pub(super) struct WrittenValues<'a> {
    /// Whether the key always holds a list, so that nil means the empty list.
    is_list: bool,
    /// For each base, the positions from which it can exist, ascending, and the writer of each.
    bases: BTreeMap<&'a Datum, Vec<(i64, Option<usize>)>>,
    /// The first base that differs from the initial value, by its position.
    first_change: Option<i64>,
    init: &'a Datum,
    /// For each item, the invocations that append it, ascending.
    appends: BTreeMap<&'a Datum, Vec<i64>>,
    list_bases: PrefixIndex<'a, Datum>,
    text_bases: PrefixIndex<'a, u8>,
    text_appends: PrefixIndex<'a, u8>,
}

impl<'a> WrittenValues<'a> {
    /// Indexes the writes that did not fail. Both sequences must be in order of invocation.
    pub(super) fn new(
        init: &'a Datum,
        is_list: bool,
        overwrites: &[Overwrite<'a>],
        appended: impl Iterator<Item = (&'a OpView<'a>, &'a Datum)>,
    ) -> WrittenValues<'a> {
        let mut appends: BTreeMap<&Datum, Vec<i64>> = BTreeMap::new();
        for (view, item) in appended {
            appends.entry(item).or_default().push(view.op.invoke_position);
        }
        let mut bases = BTreeMap::from([(init, vec![(i64::MIN, None)])]);
        let mut first_change = None;
        // A compare-and-set can write only once its expected value can exist. With appends, that
        // value need not be a base, so the condition is dropped.
        let mut waiting: BTreeMap<&Datum, Vec<&Overwrite<'_>>> = BTreeMap::new();
        for write in overwrites {
            let expected = write.expected.filter(|_| appends.is_empty());
            if let Some(expected) = expected.filter(|value| !bases.contains_key(value)) {
                waiting.entry(expected).or_default().push(write);
                continue;
            }
            let now = write.view.op.invoke_position;
            let mut enabled = vec![write];
            while let Some(write) = enabled.pop() {
                bases.entry(write.value).or_default().push((now, Some(write.view.op_index)));
                first_change = first_change.or((write.value != init).then_some(now));
                enabled.extend(waiting.remove(write.value).into_iter().flatten());
            }
        }
        let as_list = |value: &&'a Datum| match *value {
            Datum::List(items) => Some((items.as_slice(), *value)),
            _ => None,
        };
        let as_text = |value: &&'a Datum| match *value {
            Datum::Text(text) => Some((text.as_bytes(), *value)),
            _ => None,
        };
        WrittenValues {
            is_list,
            first_change,
            init,
            list_bases: PrefixIndex::new(bases.keys().filter_map(as_list)),
            text_bases: PrefixIndex::new(bases.keys().filter_map(as_text)),
            text_appends: PrefixIndex::new(appends.keys().filter_map(as_text)),
            bases,
            appends,
        }
    }

    /// The invocations that append `item`, ascending.
    pub(super) fn append_invocations(&self, item: &Datum) -> &[i64] {
        self.appends.get(item).map_or(&[], Vec::as_slice)
    }

    /// Whether the key can hold anything but `value` before `reader` returns.
    pub(super) fn can_differ_from(&self, value: &Datum, reader: &OpView<'_>) -> bool {
        value != self.init
            || !self.appends.is_empty()
            || self.first_change.is_some_and(|at| at < return_position(reader))
    }

    /// Decomposes a value that `reader` found.
    pub(super) fn explain(
        &self,
        found: &'a Datum,
        reader: &OpView<'_>,
    ) -> Result<AppendedItems<'a>, Unwritten<'a>> {
        match found {
            _ if self.is_base(found, reader) => Ok(Some(Vec::new())),
            _ if !self.is_list && self.appends.is_empty() => Err(Unwritten::Value(found)),
            Datum::List(items) => self.explain_list(found, items, reader),
            Datum::Absent if self.is_list => self.explain_list(found, &[], reader),
            Datum::Text(text) if !self.is_list => self.explain_text(found, text, reader),
            _ => Err(Unwritten::Value(found)),
        }
    }

    /// Decomposes `items`, which are all or the start of the list `found`.
    pub(super) fn explain_list(
        &self,
        found: &'a Datum,
        items: &'a [Datum],
        reader: &OpView<'_>,
    ) -> Result<AppendedItems<'a>, Unwritten<'a>> {
        // The longest base leaves the fewest items to explain.
        let bases = self.list_bases.prefixes_of(items);
        let list_base = bases.filter(|(_, base)| self.is_base(base, reader)).last();
        // Appending to a value that is not a list gives a list that starts with that value.
        let starts_with_scalar = match items.first() {
            None | Some(Datum::List(_) | Datum::Absent) => false,
            Some(first @ Datum::Text(text)) if !self.is_list => {
                self.explain_text(first, text, reader).is_ok()
            }
            Some(first) => self.is_base(first, reader),
        };
        let base_len = (list_base.map(|(len, _)| len))
            .max(starts_with_scalar.then_some(1))
            .or(self.is_base(&Datum::Absent, reader).then_some(0))
            .ok_or(Unwritten::Value(found))?;
        let appended: Vec<&Datum> = items[base_len..].iter().collect();
        self.check_counts(&appended, reader)?;
        Ok((!starts_with_scalar).then_some(appended))
    }

    /// Splits a string into a base and appended strings.
    fn explain_text(
        &self,
        found: &'a Datum,
        text: &'a str,
        reader: &OpView<'_>,
    ) -> Result<AppendedItems<'a>, Unwritten<'a>> {
        let text = text.as_bytes();
        // For each length: in how many ways that prefix can be produced, and the last item of one.
        let mut ways = vec![0_u8; text.len() + 1];
        let mut last_item = vec![None; text.len() + 1];
        ways[0] = u8::from(self.is_base(&Datum::Absent, reader));
        for (len, base) in self.text_bases.prefixes_of(text) {
            ways[len] |= u8::from(self.is_base(base, reader));
        }
        for start in 0..text.len() {
            if ways[start] == 0 {
                continue;
            }
            for (len, item) in self.text_appends.prefixes_of(&text[start..]) {
                if len > 0 && self.times_appended(item, reader) > 0 {
                    ways[start + len] = ways[start + len].saturating_add(ways[start]);
                    last_item[start + len] = Some((start, item));
                }
            }
        }
        match ways[text.len()] {
            0 => Err(Unwritten::Value(found)),
            1 => {
                let steps = std::iter::successors(last_item[text.len()], |(at, _)| last_item[*at]);
                let mut appended: Vec<&Datum> = steps.map(|(_, item)| item).collect();
                appended.reverse();
                self.check_counts(&appended, reader)?;
                Ok(Some(appended))
            }
            _ => Ok(None),
        }
    }

    fn check_counts(&self, items: &[&'a Datum], reader: &OpView<'_>) -> Result<(), Unwritten<'a>> {
        let mut counts: BTreeMap<&Datum, usize> = BTreeMap::new();
        for &item in items {
            let count = counts.entry(item).or_default();
            *count += 1;
            match self.times_appended(item, reader) {
                0 => return Err(Unwritten::Element(item)),
                times if times < *count => return Err(Unwritten::Duplicate(item)),
                _ => {}
            }
        }
        Ok(())
    }

    fn times_appended(&self, item: &Datum, reader: &OpView<'_>) -> usize {
        self.append_invocations(item).partition_point(|at| *at < return_position(reader))
    }

    /// Whether the initial value or another operation provides `value` before `reader` returns.
    fn is_base(&self, value: &Datum, reader: &OpView<'_>) -> bool {
        let mut sources = self.bases.get(value).into_iter().flatten();
        let first = sources.find(|(_, writer)| *writer != Some(reader.op_index));
        first.is_some_and(|(at, _)| *at < return_position(reader))
    }
}

fn return_position(view: &OpView<'_>) -> i64 {
    view.return_position.unwrap_or(i64::MAX)
}
