//! The ways in which a power loss can tear one write. `crash` tries all of them, and a run samples one.

use std::ops::Range;

use crate::contents::PAGE_BYTES;
use crate::loss::{Loss, Remains};
use crate::operation::{Operation, Write};
use crate::persistence::Persistence;
use crate::ranges::round_out;

/// The most boundaries at which one write is torn.
const TEARS_PER_WRITE_MAX: usize = 8;

/// The parts of `write` that are in the same `unit`, in order.
pub(crate) fn units_of(write: &Write, unit: u64) -> impl Iterator<Item = Range<u64>> + use<> {
    let span = write.span();
    let starts = round_out(&span, unit).step_by(unit as usize);
    starts.map(move |start| span.start.max(start)..span.end.min(start + unit))
}

/// The ways in which `operation`, if it is a write, is torn: near both ends and at page
/// boundaries in between, keeping the part before or the part after, or losing the part between two.
/// See [`Persistence::size_can_lead`] for `meets_commit`.
pub(crate) fn tears_of(
    operation: &Operation,
    persistence: &Persistence,
    meets_commit: bool,
) -> Vec<Loss> {
    let model = persistence.model;
    let Some(write) = operation.as_write() else { return Vec::new() };
    let span = write.span();
    let mut cuts: Vec<u64> =
        units_of(write, model.tear_bytes(write.kind)).skip(1).map(|unit| unit.start).collect();
    if cuts.len() > TEARS_PER_WRITE_MAX {
        let ends = [cuts[0], cuts[cuts.len() - 1]];
        cuts.retain(|cut| cut % PAGE_BYTES == 0 || ends.contains(cut));
    }
    if cuts.len() > TEARS_PER_WRITE_MAX {
        let spread = |index| cuts[index * (cuts.len() - 1) / (TEARS_PER_WRITE_MAX - 1)];
        cuts = (0..TEARS_PER_WRITE_MAX).map(spread).collect();
    }
    let size_can_lead = persistence.size_can_lead(operation, meets_commit);
    let persists_in_any_order = !model.keeps_a_prefix(write.kind);
    let mut all = Vec::new();
    for &cut in &cuts {
        all.push(Remains::of(std::iter::once(span.start..cut)));
        if persists_in_any_order {
            all.push(Remains::of(std::iter::once(cut..span.end)));
        }
        if size_can_lead {
            all.push(Remains {
                size: Some(span.end),
                ..Remains::of(std::iter::once(span.start..cut))
            });
        }
    }
    for pair in cuts.windows(2).filter(|_| persists_in_any_order) {
        all.push(Remains::of([span.start..pair[0], pair[1]..span.end]));
    }
    if size_can_lead {
        all.push(Remains { size: Some(span.end), ..Remains::default() });
    }
    all.into_iter().map(|remains| Loss([(operation.id, remains)].into())).collect()
}
