//! A `sometimes` check: a leader's ISR grew. A sweep in which this never happens has not tested
//! that replicas catch up and rejoin the ISR.
//!
//! A new leader's initial ISR is not a change, and events after the final fault are ignored.
//! `isr_rules` checks which replicas may join or leave.

use std::cmp::Ordering;

use generic_checks::common::entry::define_coverage_check;
use seed::registry::CheckDefinition;

use crate::checks::isr_shrunk::isr_resize_predicate;
use crate::checks::partition::state_change_count_check;

pub const CHECK_DEFINITION: CheckDefinition =
    define_coverage_check("a replica that had fallen behind rejoined the ISR", |a| {
        state_change_count_check(a, isr_resize_predicate(Ordering::Greater))
    });
