//! Parsers for flag values. A seed is a decimal or `0x` number, and a seed range is half-open:
//! `A..B`.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use host::settings::Setting;
use host::unit::Size;
pub use runner::changes::parse_setting as setting;
pub use runner::seeds::{parse_seed, parse_seed_range};
use storm::crash::CrashModel;
use util::{Invalid, invalid};

/// Parses a memory limit of at least 64 MiB. A worker cannot start with less.
pub(crate) fn parse_memory_limit(text: &str) -> Result<Size, Invalid> {
    match host::unit::parse_size(text)? {
        Size(bytes) if bytes < 64 << 20 => {
            Err(invalid!("`{text}` is too small; the minimum is 64MiB"))
        }
        size => Ok(size),
    }
}

/// Parses `NAME=VALUE` or `NAME`.
pub(crate) fn parse_env_var(text: &str) -> Result<String, Invalid> {
    let is_valid = match text.split_once('=') {
        Some((name, _)) => !name.is_empty(),
        None => !text.is_empty() && !text.contains(char::is_whitespace),
    };
    is_valid
        .then(|| text.to_string())
        .ok_or_else(|| invalid!("expected NAME=VALUE or NAME, got `{text}`"))
}

/// Parses the name of a crash model, and lists the names in the help.
pub(crate) fn crash_model_parser() -> impl TypedValueParser<Value = CrashModel> {
    PossibleValuesParser::new(CrashModel::ALL.map(CrashModel::word))
        .try_map(|word| CrashModel::parse(&word, ""))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn seeds_are_half_open_and_never_empty() {
        assert_eq!(parse_seed_range("0..200"), Ok(0..200));
        assert_eq!(parse_seed_range("0x10..0x20"), Ok(16..32));
        assert_eq!(parse_seed_range("1_000..2_000"), Ok(1000..2000));
        assert!(parse_seed_range("5..5").unwrap_err().contains("is empty"));
        assert!(parse_seed_range("9..5").unwrap_err().contains("is empty"));
        assert!(parse_seed_range("0..=5").unwrap_err().contains("half-open"));
        assert!(parse_seed_range("7").unwrap_err().contains("0..200"));
        assert!(parse_seed_range("0..-1").is_err());
        assert!(parse_seed("18446744073709551616").is_err());
    }

    proptest! {
        #[test]
        fn parsers_never_panic(text in ".{0,30}") {
            let _ = parse_seed_range(&text);
            let _ = setting(&text);
        }

        #[test]
        fn formatted_range_round_trips(a in 0..u64::MAX, n in 1u64..1_000_000) {
            let range = a..a.saturating_add(n);
            prop_assert_eq!(parse_seed_range(&format!("{}..{}", range.start, range.end)), Ok(range));
        }
    }
}
