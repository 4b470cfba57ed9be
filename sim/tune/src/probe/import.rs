//! Imports measurements from other tools. Fsync latencies come from `fio --output-format=json`,
//! which reports their percentiles since version 3.5. If there are several jobs, the slowest is
//! used. Round-trip times come from the English output of `ping` on Linux, BusyBox, the BSDs or
//! Windows.
//!
//! fio's bandwidths are ignored: with an fsync after each write, they describe the job rather than
//! the disk.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use host::unit::show_quantiles;
use runner::error::Error;

use super::fio::parse_last_report;
use super::samples::{LatencySamples, round_to_three_digits};
use crate::machine::constants::ProfileConstants;
use crate::machine::shape::{KnownQuantiles, P50_PPM, P100_PPM, TailExtrapolation};

/// The maximum size of an input file, enough for a week of `ping` output.
const INPUT_BYTES_MAX: u64 = 64_000_000;
/// The longest plausible fsync or round trip: one hour.
const LATENCY_NS_MAX: f64 = 3.6e12;
const FIO_COMMAND: &str = "\
    fio --name=log --directory=DIR --rw=write --bs=2300 --size=22m --fdatasync=1 \
    --output-format=json";

/// Sets the profile's fsync latency from a file of fio output. Returns the constant's origin, which
/// includes the number of samples.
pub(crate) fn import_fio(path: &Path, constants: &mut ProfileConstants) -> Result<String, Error> {
    let (syncs, sample_note) = read_quantiles_file(path, parse_fio)?;
    let all = syncs.fill_missing_from(&constants.hardware.disk_sync, TailExtrapolation::KeepRatios);
    let origin = format!("Measured by fio, {}: {sample_note}.", path.display());
    constants.set("disk_sync", &show_quantiles(&all), &origin);
    Ok(origin)
}

/// Sets the profile's link latency from a file of ping output. Returns the constant's origin.
pub(crate) fn import_ping(path: &Path, constants: &mut ProfileConstants) -> Result<String, Error> {
    let (round_trips, sample_note) = read_quantiles_file(path, parse_ping)?;
    let all = round_trips
        .to_one_way()
        .fill_missing_from(&constants.hardware.link_latency, TailExtrapolation::KeepDifferences);
    let origin = format!("Measured by ping, {}: {sample_note}.", path.display());
    constants.set("link_latency", &show_quantiles(&all), &origin);
    Ok(origin)
}

/// A distribution with a description of its samples, or an error message.
type ParsedQuantiles = Result<(KnownQuantiles, String), String>;

fn read_quantiles_file(
    path: &Path,
    parse: fn(&str) -> ParsedQuantiles,
) -> Result<(KnownQuantiles, String), Error> {
    let mut bytes = Vec::new();
    let file = File::open(path).map(config::text::transcode_to_utf8);
    let length = file.and_then(|file| file.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes));
    let parsed = match length.map_err(|why| Error::unreadable_input(path, &why))? as u64 {
        0..=INPUT_BYTES_MAX => parse(&String::from_utf8_lossy(&bytes)),
        _ => Err("the file is larger than the limit of 64 MB".to_string()),
    };
    parsed.map_err(|why| Error::invalid_data(format!("{}: {why}", path.display())))
}

fn rounded_latency_ns(number: f64) -> Option<u64> {
    (0.0..=LATENCY_NS_MAX).contains(&number).then(|| round_to_three_digits(number.round() as u64))
}

fn describe_sample_count(count: u64, what: &str) -> String {
    let few =
        if count < 1_000 { ", too few to estimate the tail (it needs thousands)" } else { "" };
    format!("{}{few}", host::human::count_with_noun(count, what))
}

fn parse_fio(text: &str) -> ParsedQuantiles {
    let report = parse_last_report(text)?;
    let Some(first) = report.jobs.first() else {
        return Err(format!("this is not fio's JSON output; run: {FIO_COMMAND}"));
    };
    if let Some(job) = report.jobs.iter().find(|job| job.error > 0) {
        return Err(format!("job {} failed with error {}", job.quoted_name(), job.error));
    }
    let timed = report.jobs.iter().filter(|job| job.sync.lat_ns.max > 0);
    let Some(job) = timed.max_by_key(|job| job.sync.lat_ns.max) else {
        let options = report.effective_options(first);
        let kind = options.rw.as_deref().unwrap_or("read");
        return Err(format!(
            "job {} (rw={kind}) measured no fsyncs; run: {FIO_COMMAND}",
            first.quoted_name()
        ));
    };
    let name = job.quoted_name();
    let options = report.effective_options(job);
    if options.sync_file_range.is_some() {
        return Err(format!(
            "job {name} measures sync_file_range, which flushes neither metadata nor the disk's \
             cache, so it cannot replace fsync; run: {FIO_COMMAND}"
        ));
    }
    let mut intervals = options.fsync.iter().chain(&options.fdatasync);
    if let Some(writes) = intervals.find(|n| !["0", "1"].contains(&n.as_str())) {
        return Err(format!(
            "job {name} fsyncs after {writes} writes, but a log fsyncs after each one; run: {FIO_COMMAND}"
        ));
    }
    let syncs = &job.sync.lat_ns;
    let (Some(min), Some(max), Some(percentiles)) = (
        syncs.min.and_then(rounded_latency_ns),
        rounded_latency_ns(syncs.max as f64),
        &syncs.percentile,
    ) else {
        return Err(format!("job {name} has no fsync percentiles; run: {FIO_COMMAND}"));
    };
    // fio reports a percentile as the middle of a histogram bucket, which may exceed the maximum.
    let point = |(p, ns): (&String, &f64)| {
        let p = p.parse::<f64>().ok().filter(|p| (0.0..=100.0).contains(p))?;
        Some(((p * 1e4).round() as u32, rounded_latency_ns(*ns)?.min(max)))
    };
    let known = KnownQuantiles::from_points(
        percentiles.iter().filter_map(point).chain([(0, min), (P100_PPM, max)]),
    );
    let count = syncs.count.unwrap_or(job.write.total_ios);
    let block_size = options.bs.as_deref().unwrap_or("4k");
    Ok((known, describe_sample_count(count, &format!("fsyncs of job {name}, bs={block_size}"))))
}

/// Parses the number of milliseconds at the start of `text`, and returns it in nanoseconds.
fn parse_ms_as_ns(text: &str) -> Option<u64> {
    let number =
        text.trim_start().split(|c: char| !(c.is_ascii_digit() || c == '.' || c == ',')).next()?;
    rounded_latency_ns(number.replace(',', ".").parse::<f64>().ok()? * 1e6)
}

/// Returns the round-trip time in nanoseconds if `line` reports a reply.
fn parse_ping_rtt_ns(line: &str) -> Option<u64> {
    let is_reply = (line.contains("ttl=") || line.contains("from ")) && !line.contains("dup!");
    parse_ms_as_ns(line.split_once(" time=").or(line.split_once(" time<")).filter(|_| is_reply)?.1)
}

/// Returns the percentage of sequence numbers that are missing between the first reply and the
/// last. The numbers have 16 bits, and restart after each `PING` header.
fn loss_percent_from_gaps(text: &str) -> Option<f64> {
    let number = |line: &str| {
        parse_ping_rtt_ns(line)
            .and(line.split_once("seq=")?.1.split(' ').next()?.parse::<u16>().ok())
    };
    let mut sent = 0;
    let mut answered = 0;
    for run in text.split("ping ") {
        let mut seen = BTreeSet::new();
        let mut last = None;
        for number in run.lines().filter_map(number) {
            let step = |last: i64| last + i64::from(number.wrapping_sub(last as u16).cast_signed());
            seen.insert(*last.insert(last.map_or(i64::from(number), step)));
        }
        sent += seen.last().zip(seen.first()).map_or(0, |(last, first)| last - first + 1);
        answered += seen.len() as i64;
    }
    (sent > 0).then(|| 100.0 * (sent - answered) as f64 / sent as f64)
}

fn parse_ping(text: &str) -> ParsedQuantiles {
    let text = text.to_lowercase();
    let round_trips: Vec<u64> = text.lines().filter_map(parse_ping_rtt_ns).collect();
    let loss_percent = text.split_once("% packet loss").or(text.split_once("% loss"));
    let loss_percent =
        loss_percent.and_then(|(before, _)| before.rsplit([' ', '(']).next()?.parse::<f64>().ok());
    // A killed ping prints no summary, and some versions round the loss down, so also count the
    // gaps. Round to parts per million, which is the precision of a fault's parameters.
    let loss_percent = loss_percent
        .into_iter()
        .chain(loss_percent_from_gaps(&text))
        .reduce(f64::max)
        .map(|loss_percent| (loss_percent * 1e4).round() / 1e4);
    let loss_note = loss_percent.filter(|loss_percent| *loss_percent > 0.0).map_or(String::new(), |loss_percent| {
        let flag = format!("--survive 'link_lossy 10s loss={loss_percent}%'");
        format!(
            "; {loss_percent}% were lost; a profile does not include packet loss, so run `tune` with \
             {flag}"
        )
    });
    if let Some(samples) = LatencySamples::new(&round_trips) {
        return Ok((
            samples.quantiles_minus(0),
            describe_sample_count(samples.count(), "round trips") + &loss_note,
        ));
    }
    let summary = text.split_once("min/avg/max").and_then(|(_, rest)| rest.split_once('='));
    let min_avg_max = summary.and_then(|(_, figures)| {
        figures.split('/').take(3).map(parse_ms_as_ns).collect::<Option<Vec<_>>>()
    });
    match min_avg_max.as_deref() {
        Some(&[min, mean, max]) => {
            let sample_note =
                format!("only the summary line, with the mean used as the median{loss_note}");
            Ok((
                KnownQuantiles::from_points([(0, min), (P50_PPM, mean), (P100_PPM, max)]),
                sample_note,
            ))
        }
        _ if loss_percent == Some(100.0) => Err("no ping received a reply".to_string()),
        _ => Err("no round-trip times found; run: LC_ALL=C ping -c 1000 -i 0.2 HOST".to_string()),
    }
}

#[cfg(test)]
mod tests {
    use host::unit::{Quantiles, parse_quantiles};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn fill_missing_quantiles(known: &KnownQuantiles) -> Quantiles {
        known
            .fill_missing_from(&parse_quantiles("1ms..2ms").unwrap(), TailExtrapolation::KeepRatios)
    }

    /// Returns the minimum, median and maximum in microseconds.
    fn min_median_max_us(parsed: ParsedQuantiles) -> [u64; 3] {
        let all = fill_missing_quantiles(&parsed.unwrap().0);
        [0, 500_000, 1_000_000].map(|p| all.at_ppm(p) / 1_000)
    }

    fn fio_job_json(min: u64, median: u64, max: u64) -> Value {
        let percentile = json!({"50.000000": median, "99.990000": max.saturating_add(90_000)});
        let syncs = json!({"min": min, "max": max, "N": 9_000, "percentile": percentile});
        json!({"jobname": "log", "error": 0, "sync": {"lat_ns": syncs}})
    }

    #[test]
    fn slowest_job_with_fsyncs_is_used() {
        let jobs = [
            fio_job_json(0, 0, 0),
            fio_job_json(100_000, 2_000_000, 8_000_000),
            fio_job_json(1, 2, 3),
        ];
        let text = format!("note: queue depth is capped\n{}\ndone", json!({"jobs": jobs}));
        assert_eq!(min_median_max_us(parse_fio(&text)), [100, 2_000, 8_000]);
        assert!(parse_fio(&text[..90]).unwrap_err().contains("truncated"));
    }

    #[test]
    fn last_status_report_is_used() {
        let report = |max| json!({"jobs": [fio_job_json(100_000, 300_000, max)]}).to_string();
        let text = format!("{}\nlog: {{text}}\n{}\ndone", report(2_000_000), report(900_000_000));
        assert_eq!(min_median_max_us(parse_fio(&text)), [100, 300, 900_000]);
        assert!(parse_fio(&text[..text.len() - 20]).unwrap_err().contains("truncated"));
    }

    #[test]
    fn a_repeated_option_has_its_last_value() {
        let options = r#"{"fsync": "16", "fsync": "1", "bs": "2300"}"#;
        let text =
            format!(r#"{{"global options": {options}, "jobs": [{}]}}"#, fio_job_json(1, 2, 3));
        assert_eq!(parse_fio(&text).unwrap().1, "9,000 fsyncs of job \"log\", bs=2300");
    }

    #[test]
    fn sync_file_range_is_rejected() {
        let options = json!({"sync_file_range": "write:1"});
        let report = json!({"global options": options, "jobs": [fio_job_json(1, 2, 3)]});
        assert!(parse_fio(&report.to_string()).unwrap_err().contains("measures sync_file_range"));
    }

    #[test]
    fn unsuitable_job_is_rejected_with_the_correct_command() {
        let reads = json!({"global options": {"rw": "randread"}, "jobs": [fio_job_json(0, 0, 0)]});
        let why = parse_fio(&reads.to_string()).unwrap_err();
        assert!(
            why.contains("(rw=randread) measured no fsyncs") && why.contains("--fdatasync=1"),
            "{why}"
        );
        let batched = json!({"global options": {"fsync": "16"}, "jobs": [fio_job_json(1, 2, 3)]});
        assert!(parse_fio(&batched.to_string()).unwrap_err().contains("after 16 writes"));
        assert!(parse_fio("log: (g=0): rw=write").unwrap_err().contains("not fio's JSON output"));
    }

    #[test]
    fn ping_formats_of_several_systems_give_the_same_result() {
        let lines = |line: &str| ["12", "10", "31"].map(|ms| line.replace('#', ms)).concat();
        let texts = [
            lines("64 bytes from a: icmp_seq=1 ttl=64 time=#.0 ms\n")
                + "0% packet loss, time 2003ms",
            lines("Reply from a: bytes=32 time=#ms TTL=57\r\n"),
            "round-trip min/avg/max/stddev = 10.000/12.000/31.000/1.5 ms".to_string(),
        ];
        for text in texts {
            assert_eq!(min_median_max_us(parse_ping(&text)), [10_000, 12_000, 31_000], "{text}");
        }
        assert!(
            parse_ping("ttl=1 time=1 ms\n3 received, 25% packet loss")
                .unwrap()
                .1
                .contains("25% were lost")
        );
        assert_eq!(
            parse_ping("0 received, 100% packet loss").unwrap_err(),
            "no ping received a reply"
        );
    }

    #[test]
    fn missing_sequence_numbers_count_as_lost_pings() {
        let sample_note = |numbers: &[u16]| {
            let reply = |n| format!("64 bytes from a: icmp_seq={n} ttl=64 time=1.0 ms\n");
            let refused = "From b icmp_seq=2 Destination Host Unreachable\n";
            parse_ping(&(numbers.iter().map(reply).collect::<String>() + refused)).unwrap().1
        };
        assert!(sample_note(&[1, 3, 4]).ends_with("loss=25%'"));
        assert!(sample_note(&[65_534, 65_535, 1, 2]).ends_with("loss=20%'"));
        assert!(!sample_note(&[1, 3, 2, 4]).contains("lost"));
        let run = |numbers: &[u16]| {
            let reply = |n| format!("64 bytes from a: seq={n} ttl=64 time=1.0 ms\n");
            "PING a (a): 56 data bytes\n".to_string()
                + &numbers.iter().map(reply).collect::<String>()
        };
        assert!(!parse_ping(&(run(&[43_199, 43_200]) + &run(&[1, 2]))).unwrap().1.contains("lost"));
        let all: Vec<u16> = (0..200).filter(|n| *n != 7).collect();
        assert!(
            parse_ping(&(run(&all) + "199 received, 0% packet loss"))
                .unwrap()
                .1
                .ends_with("loss=0.5%'")
        );
        let low_loss = parse_ping("ttl=1 time=1 ms\n99999 received, 0.001% packet loss").unwrap().1;
        assert!(low_loss.ends_with("loss=0.001%'"), "{low_loss}");
    }

    proptest! {
        #[test]
        fn any_accepted_input_gives_a_valid_distribution(
            text in "(ttl= time=|seq=|min/avg/max|% loss|[0-9]{1,19}|[=/., \n{é]){0,14}",
            figures in [0u64..1 << 43, 0u64..1 << 43, 0u64..1 << 43],
        ) {
            let jobs = json!({"jobs": [fio_job_json(figures[0], figures[1], figures[2])]}).to_string();
            for (known, _) in [parse_ping(&text), parse_fio(&text), parse_fio(&jobs)].into_iter().flatten() {
                let one_way = fill_missing_quantiles(&known.clone().with_derived_median(&fill_missing_quantiles(&known)).to_one_way());
                prop_assert!(one_way.at_ppm(1_000_000) <= fill_missing_quantiles(&known).at_ppm(1_000_000));
            }
        }
    }
}
