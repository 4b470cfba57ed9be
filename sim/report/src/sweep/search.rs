//! What a sweep reached and what it wasted: the sites of a search, idle time and ineffective faults.

use std::time::Duration;

use host::human::format_percent;
use host::unit::show_duration;
use seed::history::idle::IDLE_GAP_NS;
use sweep::SweepTally;

use crate::text::format_thousands;

/// The most sites that the summary lists. The JSON output has all.
const LISTED_SITES_MAX: usize = 10;

/// Says how many sites got an aimed fault, and lists the others. Empty for an ordinary sweep.
pub(super) fn render_sites(tally: &SweepTally) -> String {
    let search = &tally.search;
    if search.sites.is_empty() {
        return String::new();
    }
    if search.aimed_count() == 0 {
        let count = search.sites.len();
        return format!(
            "  faulted 0 of {count} sites: no run was aimed, so this was an ordinary sweep\n"
        );
    }
    let mut unfaulted: Vec<&str> = search.unfaulted_sites().collect();
    // Files matter more than log lines, and rare sites are the least likely to be hit by chance.
    unfaulted.sort_by_key(|name| (name.starts_with("print "), search.sites[*name].runs));
    let mut text = format!(
        "  faulted {} of {} sites, in {} aimed runs{}\n",
        search.sites.len() - unfaulted.len(),
        search.sites.len(),
        format_thousands(search.aimed_count()),
        if unfaulted.is_empty() { "" } else { "; not yet:" }
    );
    text.extend(unfaulted.iter().take(LISTED_SITES_MAX).map(|name| format!("    {name}\n")));
    if unfaulted.len() > LISTED_SITES_MAX {
        let more = unfaulted.len() - LISTED_SITES_MAX;
        text.push_str(&format!("    and {more} more; `sweep --search --format json` lists all\n"));
    }
    text
}

/// Says how much of the load was idle, and how many faults did nothing.
pub(super) fn render_waste(tally: &SweepTally) -> String {
    let gap = show_duration(Duration::from_nanos(IDLE_GAP_NS));
    let idle = tally.idle_share().map(|share| {
        format!(
            "{} of the load was idle (no acknowledgement for over {gap})",
            format_percent(share)
        )
    });
    let ineffective = tally.ineffective_fault_share();
    let faults =
        ineffective.map(|share| format!("{} of the faults had no effect", format_percent(share)));
    let parts: Vec<String> = idle.into_iter().chain(faults).collect();
    if parts.is_empty() { String::new() } else { format!("  {}\n", parts.join("; ")) }
}
