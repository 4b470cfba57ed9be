//! Numbers, quantities and times as people read them.

pub use kernel::text::{clipped, grouped};

/// Text with its long exact quantities as people read them: times from 1 ms up in milliseconds to three
/// places, shorter ones in microseconds, sizes from 1 000 bytes up in kilobytes. Only what is shown goes
/// through here, never what replays.
pub(crate) fn legible(text: &str) -> String {
    let word = |word: &str| {
        let (head, comma) = word.strip_suffix(',').map_or((word, ""), |head| (head, ","));
        let number = |unit: &str| head.strip_suffix(unit)?.parse::<u64>().ok();
        let time = number("ns").or_else(|| number("us")?.checked_mul(1_000));
        match (time, number("B")) {
            (Some(ns), _) if ns >= 1_000_000 => format!("{} ms{comma}", host::unit::millis(ns)),
            (Some(ns), _) if ns >= 1_000 && head.ends_with("ns") => {
                format!("{}.{:03} us{comma}", ns / 1_000, ns % 1_000)
            }
            (_, Some(bytes)) if bytes >= 1_000 => {
                format!("{}.{:03} kB{comma}", bytes / 1_000, bytes % 1_000)
            }
            _ => word.to_string(),
        }
    };
    text.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// A number with a plural phrase, whose first plural noun is made singular for 1: "1 write acknowledged".
pub fn counted(count: u64, what: &str) -> String {
    let mut words: Vec<&str> = what.split(' ').collect();
    if let Some(noun) = words.iter_mut().find(|word| word.ends_with('s')).filter(|_| count == 1) {
        *noun = &noun[..noun.len() - 1];
    }
    format!("{} {}", grouped(count), words.join(" "))
}

/// Nanoseconds as `61.234 s`.
pub fn seconds(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1_000)
}

/// Nanoseconds as `20.301 305`: seconds, milliseconds, microseconds.
pub fn instant(ns: u64) -> String {
    let us = ns / 1_000;
    format!("{}.{:03} {:03}", us / 1_000_000, us / 1_000 % 1_000, us % 1_000)
}

/// A number of a unit, for people.
pub fn quantity(value: f64, unit: &str) -> String {
    match unit {
        "ms" => format!("{value:.3} ms"),
        "bytes" => format!("{:.1} MB", value / 1e6),
        "1/s" => format!("{value:.1} /s"),
        _ => format!("{value}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_quantities_become_legible_and_words_stay() {
        assert_eq!(legible("n3, 67101609ns more"), "n3, 67.101 ms more");
        assert_eq!(legible("1500us, 24987B"), "1.500 ms, 24.987 kB");
        assert_eq!(legible("12345ns 999B 50ms 900us"), "12.345 us 999B 50ms 900us");
        assert_eq!(legible("n1,n3 both 0B"), "n1,n3 both 0B");
    }

    #[test]
    fn numbers_for_people() {
        assert_eq!(counted(1, "client runs failed"), "1 client run failed");
        assert_eq!(counted(1_000, "writes"), "1 000 writes");
        assert_eq!(grouped(7), "7");
        assert_eq!(grouped(1_234_567), "1 234 567");
        assert_eq!(seconds(61_234_567_890), "61.234 s");
        assert_eq!(instant(20_301_305_999), "20.301 305");
    }
}
