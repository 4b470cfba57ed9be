//! Finds disk space, files, open files and connections that keep growing while the clients only overwrite keys.

use std::ops::Range;

use host::human::{format_bytes, format_thousands};
use performance::series::{OperationClass, Quantity, Series};
use seed::Time;
use seed::check::CheckView;

use super::calm::Operations;
use super::warning::{COLUMNS, Warning, curve};

const WRITES_MIN: u64 = 100;
/// The live data counts as constant if at most one in this many writes adds to it.
const WRITES_PER_NEW_ITEM_MIN: u64 = 50;
/// Most logs are left alone until they are larger than this. Like the next two, it applies to the troughs.
const BYTES_MIN: f64 = 3e6;
const FILES_MIN: f64 = 100.0;
/// Pools and caches of files are seldom larger than this.
const DESCRIPTORS_MIN: f64 = 32.0;
/// Each quarter must add this share of the growth. A pool that has filled up adds none.
const STEP_SHARE_MIN: f64 = 0.125;

/// The lowest value in each quarter.
fn troughs_of(values: &[f64]) -> [f64; 4] {
    let quarter = |index: usize| &values[values.len() * index / 4..values.len() * (index + 1) / 4];
    std::array::from_fn(|index| quarter(index).iter().copied().fold(f64::INFINITY, f64::min))
}

/// The troughs, if each is well above the one before. Compaction makes a sawtooth, whose troughs do not rise.
fn rising_troughs(values: &[f64]) -> Option<[f64; 4]> {
    let troughs = troughs_of(values);
    let step_min = (troughs[3] - troughs[0]) * STEP_SHARE_MIN;
    // The last trough is at the start of its quarter, and says nothing about the rest.
    let is_still_rising = values.last().is_some_and(|last| *last > troughs[3]);
    (is_still_rising
        && step_min > 0.0
        && troughs.windows(2).all(|pair| pair[1] - pair[0] >= step_min))
    .then_some(troughs)
}

fn values_of(series: &Series) -> Vec<f64> {
    series.values.iter().flatten().copied().collect()
}

fn growth_of(series: &Series) -> f64 {
    let [first, .., last] = troughs_of(&values_of(series));
    last - first
}

/// The writes in a stretch.
struct Writes {
    count: u64,
    /// Those that may have added to the live data.
    new_count: u64,
}

fn judge(
    series: &Series,
    all: &[Series],
    writes: &Writes,
    stretch: &Range<Time>,
) -> Option<Warning> {
    let values = values_of(series);
    let troughs = rising_troughs(&values)?;
    // The last value may be at the top of a sawtooth.
    let growth = troughs[3] - troughs[0];
    let is_live_data_constant = writes.new_count * WRITES_PER_NEW_ITEM_MIN <= writes.count;
    // Even a file for each key would not explain this many descriptors.
    let outgrows_keys = growth >= DESCRIPTORS_MIN.max(2.0 * writes.new_count as f64)
        || is_live_data_constant && growth >= DESCRIPTORS_MIN;
    let (subject, metric) = match series.quantity {
        Quantity::DiskUsed
            if is_live_data_constant && writes.count >= WRITES_MIN && growth >= BYTES_MIN =>
        {
            ("disk space", "disk_used_max")
        }
        Quantity::FileCount if is_live_data_constant && growth >= FILES_MIN => {
            ("the number of files", "files_max")
        }
        Quantity::Connections if growth >= DESCRIPTORS_MIN => {
            ("the number of connections", "connections_max")
        }
        Quantity::OpenFiles if outgrows_keys => ("the number of open files", "open_files_max"),
        _ => return None,
    };

    let is_disk = series.quantity == Quantity::DiskUsed;
    let show =
        |value: f64| if is_disk { format_bytes(value as u64) } else { format_thousands(value) };
    let kinds = all.iter().filter(|it| is_disk && it.quantity == Quantity::FileBytes);
    let kind = kinds.max_by(|a, b| growth_of(a).total_cmp(&growth_of(b)));
    let detail = format!(
        "on {} from {} to {}{}, over {} writes of which {} went to new keys",
        series.host,
        show(values[0]),
        show(values[values.len() - 1]),
        kind.map_or(String::new(), |kind| format!(", mostly in `{}`", kind.detail)),
        format_thousands(writes.count),
        writes.new_count
    );
    let has_dropped = values.windows(2).any(|pair| pair[0] - pair[1] > growth / 100.0);
    let certainty = match (has_dropped, is_disk || series.quantity == Quantity::FileCount) {
        (true, _) => "This is likely a leak, because some was freed and the troughs still rise",
        (false, true) => {
            "This is not certain: nothing was freed, so the run may have ended before the first compaction"
        }
        (false, false) => "This is not certain: a large pool may still be filling up",
    };
    let columns: Vec<_> = (0..COLUMNS)
        .map(|column| Some(values[(values.len() - 1) * column / (COLUMNS - 1)]))
        .collect();
    let limit =
        if is_disk { format!("{}KB", (troughs[2] / 1e3) as u64) } else { troughs[2].to_string() };
    Some(Warning {
        at_ns: stretch.end,
        subject: format!("{subject} keeps growing while the live data does not"),
        detail,
        certainty: certainty.into(),
        curve: curve(metric.trim_end_matches("_max"), stretch, &columns),
        bound: format!("{metric} <= {limit}"),
    })
}

/// At most one warning of the disk, and one of descriptors.
pub(super) fn find(
    view: &CheckView<'_>,
    operations: &Operations,
    stretch: &Range<Time>,
) -> Vec<Warning> {
    let all = operations.ending_in(stretch);
    let Some(last) = all.last() else { return Vec::new() };
    let stretch = stretch.start..last.ended_ns;
    let changes = all.iter().filter(|it| it.class != OperationClass::Read);
    let writes = Writes {
        count: changes.clone().count() as u64 * operations.stride(),
        new_count: changes.filter(|it| !it.overwrites).count() as u64 * operations.stride(),
    };
    let (mut disk, mut descriptors) = (None, None);
    for node in 0..view.node_count() {
        let is_above =
            |quantity, least| view.peak_of(node, quantity).is_some_and(|peak| peak as f64 >= least);
        // Most runs end here, without the cost of building any series.
        if !is_above(Quantity::DiskUsed, BYTES_MIN)
            && !is_above(Quantity::FileCount, FILES_MIN)
            && !is_above(Quantity::OpenFiles, DESCRIPTORS_MIN)
            && !is_above(Quantity::Connections, DESCRIPTORS_MIN)
        {
            continue;
        }
        let series = view.series().holdings(node, &stretch, view.now());
        let find = |quantity| {
            series
                .iter()
                .find(|it| it.quantity == quantity)
                .and_then(|it| judge(it, &series, &writes, &stretch))
        };
        disk = disk.or_else(|| find(Quantity::DiskUsed)).or_else(|| find(Quantity::FileCount));
        // A program's open files include its sockets.
        descriptors = descriptors
            .or_else(|| find(Quantity::Connections))
            .or_else(|| find(Quantity::OpenFiles));
    }
    disk.into_iter().chain(descriptors).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rises(value_at: impl Fn(u32) -> u32) -> bool {
        rising_troughs(&(0..400).map(|n| f64::from(value_at(n))).collect::<Vec<_>>()).is_some()
    }

    #[test]
    fn only_growth_that_nothing_takes_back_counts() {
        assert!(rises(|n| 1_000 + n));
        assert!(rises(|n| n + 5 * (n % 30)), "a leak under a sawtooth");
        for period in [30, 130, 250, 390] {
            assert!(!rises(|n| n % period), "compaction every {period}");
        }
        assert!(!rises(|n| n.min(280)), "a pool that fills up");
        assert!(!rises(|n| n / 200 * 64), "a preallocated segment");
        assert!(rising_troughs(&[1.0, 2.0]).is_none() && rising_troughs(&[]).is_none());
    }
}
