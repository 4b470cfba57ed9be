//! Formats counts, sizes and percentages for people. The results are rounded; for text that parses
//! back to the same value, see [`unit`](crate::unit).

use std::fmt::Display;

/// A count with thousands separators: `1,234,567`.
pub fn format_thousands(count: impl Display) -> String {
    let text = count.to_string();
    let (sign, digits) = text.split_at(usize::from(text.starts_with('-')));
    let (digits, fraction) = digits.split_at(digits.find('.').unwrap_or(digits.len()));
    let mut out = sign.to_string();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out + fraction
}

/// A count followed by a plural phrase. For a count of 1, the phrase's first plural noun becomes
/// singular: `count_with_noun(1, "entries lost")` is `1 entry lost`.
pub fn count_with_noun(count: impl Display, plural: &str) -> String {
    let count = format_thousands(count);
    let mut words: Vec<String> = plural.split(' ').map(str::to_string).collect();
    if count == "1"
        && let Some((at, noun)) =
            words.iter().enumerate().find_map(|(at, word)| Some((at, singularize(word)?)))
    {
        words[at] = noun;
    }
    format!("{count} {}", words.join(" "))
}

/// The singular of a regular plural, or `None` if the word is not one.
fn singularize(word: &str) -> Option<String> {
    if let Some(stem) = word.strip_suffix("ies") {
        return Some(format!("{stem}y"));
    }
    if ["ss", "us"].iter().any(|ending| word.ends_with(ending)) {
        return None;
    }
    let has_es =
        ["sses", "shes", "tches", "nches", "rches", "xes"].iter().any(|e| word.ends_with(e));
    word.strip_suffix(if has_es { "es" } else { "s" }).map(str::to_string)
}

/// A size in decimal units, to three significant digits: `512 B`, `12 KB`, `1.05 MB`.
pub fn format_bytes(size: u64) -> String {
    let mut value = size as f64;
    for unit in ["B", "KB", "MB", "GB"] {
        // Anything larger would round to 1000.
        if value < 999.5 {
            return format!("{} {unit}", format_significant(value, 3));
        }
        value /= 1000.0;
    }
    format!("{} TB", format_significant(value, 3))
}

/// A fraction as a percentage, to two significant digits: `14%`, `0.3%`. A fraction below 1 is
/// never shown as `100%`.
pub fn format_percent(fraction: f64) -> String {
    let rounded = (2..=9).map(|digits| format_significant(fraction * 100.0, digits));
    let text = rounded.into_iter().find(|text| text != "100" || fraction >= 1.0);
    format!("{}%", text.as_deref().unwrap_or("100"))
}

/// A number rounded to at least `digits` significant digits, without an exponent or trailing zeros.
/// Digits before the decimal point are always kept.
pub fn format_significant(value: f64, digits: usize) -> String {
    let scientific = format!("{value:e}");
    let exponent = scientific.split_once('e').and_then(|(_, exponent)| exponent.parse().ok());
    let decimals = (digits as i32 - 1 - exponent.unwrap_or(0)).max(0) as usize;
    let text = format!("{value:.decimals$}");
    if decimals == 0 { text } else { text.trim_end_matches('0').trim_end_matches('.').to_string() }
}

/// Formats a virtual time for a message, as `2.301 s`.
pub fn format_seconds(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        assert_eq!(format_thousands(7), "7");
        assert_eq!(format_thousands(1234.56), "1,234.56");
        assert_eq!(format_thousands(1_234_567), "1,234,567");
        assert_eq!(format_thousands(-123_456), "-123,456");
    }

    #[test]
    fn one_is_singular() {
        for (plural, singular) in [
            ("client runs failed", "client run failed"),
            ("entries", "entry"),
            ("batches", "batch"),
            ("caches", "cache"),
            ("processes", "process"),
            ("power losses", "power loss"),
            ("vacuous seeds", "vacuous seed"),
            ("read back", "read back"),
        ] {
            assert_eq!(count_with_noun(1, plural), format!("1 {singular}"));
            assert_eq!(count_with_noun(0, plural), format!("0 {plural}"));
            assert_eq!(count_with_noun(1_000, plural), format!("1,000 {plural}"));
        }
    }

    #[test]
    fn sizes_use_the_nearest_unit() {
        let sizes = [0, 999, 1_000, 12_000, 12_345, 999_499, 999_500, 163_040_000, 5 << 40];
        let expected =
            ["0 B", "999 B", "1 KB", "12 KB", "12.3 KB", "999 KB", "1 MB", "163 MB", "5.5 TB"];
        assert_eq!(sizes.map(format_bytes), expected);
    }

    #[test]
    fn percentages_have_no_exponent() {
        let fractions = [0.0, 0.000_003, 0.002_991, 0.139, 0.95, 0.9996, 1.0];
        let expected = ["0%", "0.0003%", "0.3%", "14%", "95%", "99.96%", "100%"];
        assert_eq!(fractions.map(format_percent), expected);
    }
}
