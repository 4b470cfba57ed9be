//! Formats numbers, quantities and times for display.

pub use host::human::{count_with_noun, format_thousands};
pub use runner::text::truncate_with_ellipsis;

/// Rewrites exact quantities in `text`, such as `67101609ns`, in larger units: times with three
/// decimals in `ms` or `us`, and sizes with three significant digits. Use it only for display, never
/// for values that are replayed.
pub fn humanise_units(text: &str) -> String {
    let word = |word: &str| {
        let (head, comma) = word.strip_suffix(',').map_or((word, ""), |head| (head, ","));
        let number = |unit: &str| head.strip_suffix(unit)?.parse::<u64>().ok();
        let time = number("ns").or_else(|| number("us")?.checked_mul(1_000));
        match (time, number("B")) {
            (Some(ns), _) if ns >= 1_000_000 => {
                format!("{} ms{comma}", host::unit::show_millis(ns))
            }
            (Some(ns), _) if ns >= 1_000 && head.ends_with("ns") => {
                format!("{}.{:03} us{comma}", ns / 1_000, ns % 1_000)
            }
            (_, Some(bytes)) if bytes >= 1_000 => {
                format!("{}{comma}", host::human::format_bytes(bytes))
            }
            _ => word.to_string(),
        }
    };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Formats nanoseconds as `20.301 305`: seconds, milliseconds and microseconds.
pub fn format_virtual_time(ns: u64) -> String {
    let us = ns / 1_000;
    format!("{}.{:03} {:03}", us / 1_000_000, us / 1_000 % 1_000, us % 1_000)
}

/// Formats nanoseconds as `20.301305`: seconds as one word, which flags accept as a time.
pub fn format_instant(ns: u64) -> String {
    format!("{}.{:06}", ns / 1_000_000_000, ns / 1_000 % 1_000_000)
}

/// Formats a metric's value in its unit (`ms`, `bytes` or `1/s`). Other units print the bare
/// number.
pub(crate) fn format_quantity(value: f64, unit: &str) -> String {
    match unit {
        "ms" => format!("{value:.3} ms"),
        "bytes" => host::human::format_bytes(value.round() as u64),
        "1/s" => format!("{}/s", format_thousands(host::human::format_significant(value, 3))),
        _ => format!("{value}"),
    }
}

/// Formats a number with three significant digits and no unit. A number that rounds to zero has no
/// sign.
pub fn format_significant(value: f64) -> String {
    let magnitude = value.abs();
    match magnitude {
        0.0 => "0".to_string(),
        _ if magnitude < 0.0005 => "0.000".to_string(),
        _ if magnitude >= 99.95 => format!("{value:.0}"),
        _ if magnitude >= 9.995 => format!("{value:.1}"),
        _ if magnitude >= 0.9995 => format!("{value:.2}"),
        _ => format!("{value:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_quantities_are_rewritten() {
        assert_eq!(humanise_units("n3, 67101609ns more"), "n3, 67.101 ms more");
        assert_eq!(humanise_units("1500us, 24987B"), "1.500 ms, 25 KB");
        assert_eq!(humanise_units("leaves 754370269B"), "leaves 754 MB");
        assert_eq!(humanise_units("12345ns 999B 50ms 900us"), "12.345 us 999B 50ms 900us");
        assert_eq!(humanise_units("n1,n3 both 0B"), "n1,n3 both 0B");
    }

    #[test]
    fn times_and_quantities_are_formatted() {
        assert_eq!(format_quantity(12_000.0, "bytes"), "12 KB");
        assert_eq!(format_quantity(1_234.4, "1/s"), "1,234/s");
        assert_eq!(format_quantity(27.94, "1/s"), "27.9/s");
        assert_eq!(host::human::format_seconds(61_234_567_890), "61.234 s");
        assert_eq!(format_virtual_time(20_301_305_999), "20.301 305");
    }
}
