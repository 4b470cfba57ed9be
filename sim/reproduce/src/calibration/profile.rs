//! Measured costs as a TOML file, which a profile includes with `measured = NAME`.

use std::path::Path;

use kernel::error::Error;
use kernel::library::machine::MEASURED;

use super::cost::{Costs, Timing};
use super::text::time;

/// Rejects a file name under which profiles would not find the costs.
pub fn check_profile_name(path: &Path) -> Result<(), Error> {
    let stem = path.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
    if !stem.starts_with(MEASURED) || path.extension().is_none_or(|e| e != "toml") {
        let text = format!("--out: `{}` is not called {MEASURED}*.toml", path.display());
        return Err(Error::usage(text));
    }
    Ok(())
}

/// The contents of the file. `program` is the command that its header names.
pub fn profile(costs: &Costs, program: &str) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut text = format!(
        "# What pieces of node code cost on one machine. Written by `{program} calibrate --out`, not by\n\
         # hand; a profile takes what it does not state itself from here by `measured = NAME`.\n"
    );
    for kind in &costs.kinds {
        let spread = |p: &Timing| {
            let of = if p.bytes == 0 { String::new() } else { format!(" for {} bytes", p.bytes) };
            format!("{} ({}..{}){of}", time(p.median_ns), time(p.p25_ns), time(p.p75_ns))
        };
        let spreads: Vec<String> = kind.pieces.iter().map(spread).collect();
        let origin = format!(
            "Measured by `calibrate` on {}: medians and quartiles of {} rounds {}.",
            costs.environment,
            costs.rounds,
            spreads.join(", ")
        );
        let parts = [
            ("base", kind.base_ns, "each time"),
            ("per_mb", kind.per_mb_ns, "for each 1,000,000 bytes"),
        ];
        for (part, ns, when) in parts {
            if part == "per_mb" && kind.unit_bytes == 0 {
                continue;
            }
            let about = format!("{} So much {when}.", kind.about);
            text.push_str(&format!(
                "\n[cost.{}.{part}]\nvalue = \"{:.0}ns\"\nabout = {}\norigin = {}\nfitted_on = []\n",
                kind.kind,
                ns,
                quoted(&about),
                quoted(&origin)
            ));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use host::Calibration;
    use kernel::outcome::exit;

    use super::*;
    use crate::calibration::cost::KindCost;
    use crate::calibration::environment::Environment;

    #[test]
    fn the_file_name_must_match_the_pattern() {
        assert!(check_profile_name(Path::new("a/measured_x86.toml")).is_ok());
        for wrong in ["x86.toml", "measured_x86", "measured_x86.txt", "measured_/x.toml"] {
            assert_eq!(
                check_profile_name(Path::new(wrong)).unwrap_err().code,
                exit::USAGE,
                "{wrong}"
            );
        }
    }

    #[test]
    fn what_is_written_can_be_read() {
        let work = Calibration {
            kind: "crc",
            about: "Of a \"batch\".",
            unit: "byte",
            unit_bytes: 1,
            sizes: &[1, 2],
            prepare: |_, _| unreachable!(),
        };
        let piece = |bytes: u64, ns: f64| Timing::new(bytes, 1, vec![ns; 3]);
        let kinds = vec![KindCost::new(&work, vec![piece(1_000, 150.0), piece(2_000, 250.0)])];
        let environment = Environment {
            cpu: "A\\B".into(),
            cores: 2,
            rustc: "1".into(),
            date: "2026-01-01".into(),
            load: "0".into(),
        };
        let text = profile(&Costs { environment, rounds: 3, kinds }, "cargo wavetank");
        let doc = kernel::doc::Doc::parse("m.toml", &text, "profile").unwrap();
        let value = |key: &str| match &doc.get(&format!("profile.cost.crc.{key}")).unwrap().value {
            kernel::doc::Value::One(text) => text.clone(),
            other => panic!("{other:?}"),
        };
        assert_eq!(
            (value("base.value"), value("per_mb.value")),
            ("50ns".into(), "100000ns".into())
        );
        assert_eq!(value("base.about"), "Of a \"batch\". So much each time.");
        assert!(value("per_mb.origin").contains("on A\\B, 2 cores"));
    }
}
