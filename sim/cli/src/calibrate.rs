//! `calibrate`: what pieces of node code cost on this machine. Each is prepared on a real host, repeated
//! until a round lasts two milliseconds, and so for many rounds; the rounds of all pieces take turns, so
//! that a slow moment of the machine hits them alike. Of each piece the median and the quartiles are
//! told. A price is the line through the medians of a kind's sizes; squares are of relative errors, or
//! the longest piece alone would say what the shortest costs.
//!
//! Nothing is written unless `--out` names a file: results rest on the prices that are committed, not on
//! whoever runs them. Left out: warm caches and an idle machine are what is measured, and a run meets
//! neither.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args as Arguments;
use host::real::Machine;
use host::{Calibration, Host, Job, Wall};
use kernel::library::machine::MEASURED;
use kernel::outcome::exit;
use serde_json::{Value, json};

use crate::args::Format;
use kernel::error::Error;
use kernel::files::write_atomically;
use kernel::session::Session;
use report::progress::Progress;
use report::table::{row, table};
use report::terminal::{err, out};

/// A round lasts at least so long.
const ROUND: Duration = Duration::from_millis(2);
/// The toolchain that this program is built with.
const TOOLCHAIN: &str = include_str!("rust-toolchain.toml");

/// `calibrate`.
#[derive(Debug, Arguments)]
pub struct Args {
    /// Also write a file of measured prices, called measured_*.toml, for profiles to take them from.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Rounds of each piece.
    #[arg(long, value_name = "N", default_value_t = 101)]
    #[arg(value_parser = clap::value_parser!(u64).range(3..=10_001))]
    pub rounds: u64,
    /// The day that the file names, as YYYY-MM-DD [default: that of SOURCE_DATE_EPOCH, else today].
    #[arg(long, value_name = "DATE", value_parser = date)]
    pub date: Option<String>,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

/// A piece, and how long it took in each round.
struct Piece {
    bytes: u64,
    job: Job,
    times: u64,
    ns: Vec<f64>,
}

/// A kind of work and its pieces.
struct Kind {
    of: Calibration,
    pieces: Vec<Piece>,
}

/// Where it was measured.
struct Place {
    cpu: String,
    cores: usize,
    rustc: String,
    date: String,
    load: String,
    rounds: u64,
}

/// `base + bytes * per_mb / 1 MB`, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Line {
    base: f64,
    per_mb: f64,
}

/// Measures everything there is.
pub fn calibrate(session: &Session, args: &Args) -> Result<i32, Error> {
    if cfg!(debug_assertions) {
        let text = "this program is built without optimisation, and would measure that; `calibrate` needs a \
                    release build";
        return Err(Error::usage(text));
    }
    if let Some(path) = &args.out {
        name(path)?;
    }
    let place = Place::here(args)?;
    let list = session.registry.calibrations.clone();
    if list.is_empty() {
        return Err(Error::usage("no node offers anything to be measured"));
    }
    let kinds = measure(list, args.rounds)?;
    match args.format {
        Format::Json => out(&format!("{}\n", as_json(&kinds, &place))),
        Format::Human => out(&as_text(&kinds, &place)),
    }
    if let Some(path) = &args.out {
        write_atomically(path, &as_profile(&kinds, &place, session.registry.program()))?;
        err(&format!("written to {}\n", path.display()));
    }
    Ok(exit::OK)
}

/// The name under which profiles know the file.
fn name(path: &Path) -> Result<String, Error> {
    let stem = path.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
    if !stem.starts_with(MEASURED) || path.extension().is_none_or(|e| e != "toml") {
        let text = format!("--out: `{}` is not called {MEASURED}*.toml", path.display());
        return Err(Error::usage(text));
    }
    Ok(stem.to_string())
}

/// Runs all rounds in a task of a real host.
fn measure(list: Vec<Calibration>, rounds: u64) -> Result<Vec<Kind>, Error> {
    let gone = |text: String| Error::new(exit::IO, format!("calibrate: {text}"));
    let machine = Machine::diskless("calibrate").start().map_err(|e| gone(e.to_string()))?;
    let host = machine.host();
    let (tell, told) = mpsc::channel();
    let (done, result) = mpsc::channel();
    let total = rounds * list.iter().map(|c| c.sizes.len() as u64).sum::<u64>();
    host.thread("calibrate").spawn("calibrate", {
        let host = host.clone();
        async move {
            let mut kinds = prepared(&host, list).await;
            for _ in 0..rounds {
                for piece in kinds.iter_mut().flat_map(|k| &mut k.pieces) {
                    let spent = timed(&mut piece.job, piece.times).await;
                    piece.ns.push(spent.as_nanos() as f64 / piece.times as f64);
                    let _ = tell.send(());
                }
            }
            let _ = done.send(kinds);
        }
    });
    let mut progress = Progress::new("calibrate", total).counting("rounds");
    for n in 1.. {
        match told.recv() {
            Ok(()) => progress.tick(n, 0),
            Err(_) => break,
        }
    }
    progress.clear();
    let kinds = result.recv().map_err(|_| gone(machine.panics().join("; ")));
    machine.shutdown();
    kinds
}

/// Makes every piece ready and finds out how often it fits into a round.
async fn prepared(host: &Host, list: Vec<Calibration>) -> Vec<Kind> {
    let mut kinds = Vec::new();
    for of in list {
        let mut pieces = Vec::new();
        for &bytes in of.sizes {
            let mut job = (of.prepare)(host, bytes);
            let mut times = 1;
            while timed(&mut job, times).await < ROUND {
                times *= 2;
            }
            pieces.push(Piece { bytes, job, times, ns: Vec::new() });
        }
        kinds.push(Kind { of, pieces });
    }
    kinds
}

async fn timed(job: &mut Job, times: u64) -> Duration {
    let begun = Instant::now();
    std::hint::black_box(job(times).await);
    begun.elapsed()
}

impl Piece {
    /// Lower quartile, median, upper quartile.
    fn quartiles(&self) -> [f64; 3] {
        let mut sorted = self.ns.clone();
        sorted.sort_by(f64::total_cmp);
        [1, 2, 3].map(|q| sorted[(sorted.len() - 1) * q / 4])
    }
}

impl Kind {
    fn line(&self) -> Line {
        let points: Vec<(f64, f64)> =
            self.pieces.iter().map(|p| (p.bytes as f64, p.quartiles()[1])).collect();
        Line::through(&points)
    }

    /// One more unit: what it adds, or what it is if it has no bytes.
    fn unit_ns(&self) -> f64 {
        let line = self.line();
        match self.of.unit_bytes {
            0 => line.base,
            bytes => line.per_mb * bytes as f64 / 1e6,
        }
    }
}

impl Line {
    /// The line with the least sum of squares of relative errors; neither of its numbers is negative.
    fn through(points: &[(f64, f64)]) -> Line {
        if let [(_, ns)] = points {
            return Line { base: *ns, per_mb: 0.0 };
        }
        let mut sums = [0.0; 5];
        for (x, y) in points {
            let weight = 1.0 / (y * y).max(f64::MIN_POSITIVE);
            for (sum, term) in sums.iter_mut().zip([1.0, *x, x * x, *y, x * y]) {
                *sum += weight * term;
            }
        }
        let [n, x, xx, y, xy] = sums;
        let slope = (n * xy - x * y) / (n * xx - x * x);
        let base = (y - slope * x) / n;
        let (base, slope) = match (base < 0.0, slope < 0.0) {
            (true, _) => (0.0, xy / xx),
            (_, true) => (y / n, 0.0),
            _ => (base, slope),
        };
        Line { base, per_mb: slope * 1e6 }
    }
}

impl Place {
    fn here(args: &Args) -> Result<Place, Error> {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let cpu = read("/proc/cpuinfo");
        let cpu = cpu.lines().find_map(|l| l.strip_prefix("model name")?.split_once(':'));
        let cpu = cpu.map_or("an unknown processor", |(_, model)| model.trim()).to_string();
        let channel = TOOLCHAIN.lines().find_map(|l| l.strip_prefix("channel = "));
        let load = read("/proc/loadavg");
        Ok(Place {
            cpu,
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            rustc: channel.unwrap_or_default().trim_matches('"').to_string(),
            date: args.date.clone().map_or_else(today, Ok).map_err(Error::usage)?,
            load: load.split(' ').next().unwrap_or("?").to_string(),
            rounds: args.rounds,
        })
    }

    fn text(&self) -> String {
        let Place { cpu, cores, rustc, date, .. } = self;
        format!("{date} on {cpu}, {cores} cores, rustc {rustc}")
    }
}

/// The day of SOURCE_DATE_EPOCH, else this one.
pub fn today() -> Result<String, String> {
    let seconds = match std::env::var("SOURCE_DATE_EPOCH") {
        Ok(text) => text.parse().map_err(|_| {
            format!("SOURCE_DATE_EPOCH: `{text}` is not a number of seconds since 1970")
        })?,
        Err(_) => SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs()),
    };
    let (year, month, day) = Wall(u64::saturating_mul(seconds, 1_000_000_000)).date();
    Ok(format!("{year:04}-{month:02}-{day:02}"))
}

/// Takes a day as YYYY-MM-DD.
fn date(text: &str) -> Result<String, String> {
    let shape =
        |(i, c): (usize, char)| if i == 4 || i == 7 { c == '-' } else { c.is_ascii_digit() };
    let part = |range| text.get(range).and_then(|t: &str| t.parse::<u32>().ok()).unwrap_or(0);
    let fits = text.len() == 10 && text.chars().enumerate().all(shape);
    if !fits || !(1..=12).contains(&part(5..7)) || !(1..=31).contains(&part(8..10)) {
        return Err(format!("`{text}` is not a day; write for example 2026-01-31"));
    }
    Ok(text.to_string())
}

/// Nanoseconds as people read them.
fn time(ns: f64) -> String {
    match ns {
        ns if ns < 10.0 => format!("{ns:.3} ns"),
        ns if ns < 1_000.0 => format!("{ns:.1} ns"),
        ns if ns < 1e6 => format!("{:.2} us", ns / 1e3),
        ns => format!("{:.2} ms", ns / 1e6),
    }
}

fn as_text(kinds: &[Kind], place: &Place) -> String {
    let mut text = format!("measured {}; load {} before\n", place.text(), place.load);
    let heads = ["kind", "bytes", "median", "quartiles", "base", "per MB", "one more"];
    let mut rows = vec![row(heads)];
    for kind in kinds {
        let line = kind.line();
        for (i, piece) in kind.pieces.iter().enumerate() {
            let [low, median, high] = piece.quartiles();
            let last = i + 1 == kind.pieces.len();
            let fit = |ns: f64| if last { time(ns) } else { String::new() };
            let unit = format!("{} a {}", time(kind.unit_ns()), kind.of.unit);
            rows.push(row([
                if i == 0 { kind.of.kind } else { "" },
                &piece.bytes.to_string(),
                &time(median),
                &format!("{}..{}", time(low), time(high)),
                &fit(line.base),
                &fit(line.per_mb),
                if last { &unit } else { "" },
            ]));
        }
    }
    text.push_str(&format!("{} rounds of each piece\n\n", place.rounds));
    text.push_str(&table(rows, 2, Some(1)));
    text
}

fn as_json(kinds: &[Kind], place: &Place) -> Value {
    let piece = |p: &Piece| {
        let [p25, median, p75] = p.quartiles();
        json!({"bytes": p.bytes, "times": p.times, "median_ns": median, "p25_ns": p25, "p75_ns": p75})
    };
    let kind = |k: &Kind| {
        let line = k.line();
        json!({
            "kind": k.of.kind, "about": k.of.about, "base_ns": line.base, "per_mb_ns": line.per_mb,
            "unit": k.of.unit, "unit_ns": k.unit_ns(),
            "pieces": k.pieces.iter().map(piece).collect::<Vec<_>>(),
        })
    };
    json!({
        "cpu": place.cpu, "cores": place.cores, "rustc": place.rustc, "date": place.date,
        "load": place.load, "rounds": place.rounds,
        "kinds": kinds.iter().map(kind).collect::<Vec<_>>(),
    })
}

/// The file of prices.
fn as_profile(kinds: &[Kind], place: &Place, program: &str) -> String {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut text = format!(
        "# What pieces of node code cost on one machine. Written by `{program} calibrate --out`, not by\n\
         # hand; a profile takes what it does not state itself from here by `measured = NAME`.\n"
    );
    for kind in kinds {
        let line = kind.line();
        let spread = |p: &Piece| {
            let [low, median, high] = p.quartiles();
            let of = if p.bytes == 0 { String::new() } else { format!(" for {} bytes", p.bytes) };
            format!("{} ({}..{}){of}", time(median), time(low), time(high))
        };
        let spreads: Vec<String> = kind.pieces.iter().map(spread).collect();
        let origin = format!(
            "Measured by `calibrate` on {}: medians and quartiles of {} rounds {}.",
            place.text(),
            place.rounds,
            spreads.join(", ")
        );
        let parts =
            [("base", line.base, "each time"), ("per_mb", line.per_mb, "for each 1,000,000 bytes")];
        for (part, ns, when) in parts {
            if part == "per_mb" && kind.of.unit_bytes == 0 {
                continue;
            }
            let about = format!("{} So much {when}.", kind.of.about);
            text.push_str(&format!(
                "\n[cost.{}.{part}]\nvalue = \"{:.0}ns\"\nabout = {}\norigin = {}\nfitted_on = []\n",
                kind.of.kind,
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
    use super::*;

    #[test]
    fn a_line_is_found_and_is_never_negative() {
        let exact: Vec<(f64, f64)> = [256.0, 4e3, 6e4].map(|x| (x, 400.0 + x * 0.5)).to_vec();
        let line = Line::through(&exact);
        assert!((line.base - 400.0).abs() < 1e-6 && (line.per_mb - 5e5).abs() < 1e-3, "{line:?}");
        assert_eq!(Line::through(&[(0.0, 123.0)]), Line { base: 123.0, per_mb: 0.0 });
        let below = Line::through(&[(100.0, 10.0), (1_000.0, 900.0)]);
        assert!(below.base == 0.0 && below.per_mb > 0.0, "{below:?}");
        let falling = Line::through(&[(100.0, 10.0), (1_000.0, 9.0)]);
        assert!(falling.per_mb == 0.0 && (9.0..10.0).contains(&falling.base), "{falling:?}");
    }

    #[test]
    fn the_longest_piece_does_not_drown_the_shortest() {
        // 1 % of error at the longest is fifty times the shortest.
        let points = [(256.0, 520.0), (4_096.0, 2_448.0), (1e6, 505_500.0)];
        let line = Line::through(&points);
        assert!((380.0..420.0).contains(&line.base), "{line:?}");
    }

    #[test]
    fn days_are_days() {
        assert_eq!(date("2026-11-20").as_deref(), Ok("2026-11-20"));
        for wrong in
            ["2026-13-01", "2026-1-1", "20261120", "2026-11-00", "2026-11-200", "ä026-11-2"]
        {
            assert!(date(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn files_of_prices_are_called_so() {
        assert_eq!(name(Path::new("a/measured_x86.toml")).unwrap(), "measured_x86");
        for wrong in ["x86.toml", "measured_x86", "measured_x86.txt", "measured_/x.toml"] {
            assert_eq!(name(Path::new(wrong)).unwrap_err().code, exit::USAGE, "{wrong}");
        }
    }

    #[test]
    fn what_is_written_can_be_read() {
        let of = Calibration {
            kind: "crc",
            about: "Of a \"batch\".",
            unit: "byte",
            unit_bytes: 1,
            sizes: &[1, 2],
            prepare: |_, _| unreachable!(),
        };
        let piece = |bytes: u64, ns: f64| Piece {
            bytes,
            job: Box::new(|_| Box::pin(std::future::ready(0))),
            times: 1,
            ns: vec![ns, ns, ns],
        };
        let kinds = [Kind { of, pieces: vec![piece(1_000, 150.0), piece(2_000, 250.0)] }];
        let place = Place {
            cpu: "A\\B".into(),
            cores: 2,
            rustc: "1".into(),
            date: "2026-01-01".into(),
            load: "0".into(),
            rounds: 3,
        };
        let text = as_profile(&kinds, &place, "cargo wavetank");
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
