//! What other tools have measured: syncs by `fio --output-format=json`, which has their percentiles from
//! version 3.5 on, and round trips by `ping` of Linux, BusyBox, the BSDs or Windows, in English. Of several
//! jobs the slowest counts.
//!
//! Left out: fio's bandwidths, which are those of the job and not of the disk when it syncs each write.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use host::unit::show_quantiles;

use super::fio::last_report;
use super::samples::{Samples, rounded};
use crate::machine::constants::Constants;
use crate::machine::shape::{ALL, HALF, Known, Tail};
use kernel::error::Error;
use report::text::grouped;

/// A week of `ping` fits.
const BYTES_MAX: u64 = 64_000_000;
/// No sync and no round trip takes an hour.
const NS_MAX: f64 = 3.6e12;
const JOB: &str = "fio --name=log --directory=DIR --rw=write --bs=2300 --size=22m --fdatasync=1 \
                   --output-format=json";

/// Takes the syncs of a file into a profile, and says how much that rests on.
pub fn take_fio(path: &Path, constants: &mut Constants) -> Result<String, Error> {
    let (syncs, told) = read(path, fio)?;
    let all = syncs.completed(&constants.hardware.disk_sync, Tail::Factor);
    let origin = format!("Measured by fio, {}: {told}.", path.display());
    constants.set("disk_sync", &show_quantiles(&all), &origin);
    Ok(origin)
}

/// The same for round trips.
pub fn take_ping(path: &Path, constants: &mut Constants) -> Result<String, Error> {
    let (trips, told) = read(path, ping)?;
    let all = trips.one_way().completed(&constants.hardware.link_latency, Tail::Amount);
    let origin = format!("Measured by ping, {}: {told}.", path.display());
    constants.set("link_latency", &show_quantiles(&all), &origin);
    Ok(origin)
}

/// A distribution and what it rests on, or why there is none.
type Found = Result<(Known, String), String>;

fn read(path: &Path, parse: fn(&str) -> Found) -> Result<(Known, String), Error> {
    let mut bytes = Vec::new();
    let file = File::open(path).and_then(|file| host::text::decoded(BufReader::new(file)));
    let length = file.and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes));
    let found = match length.map_err(|why| Error::input(path, &why))? as u64 {
        0..=BYTES_MAX => parse(&String::from_utf8_lossy(&bytes)),
        _ => Err("too large; a file may have 64 MB".to_string()),
    };
    found.map_err(|why| Error::data(format!("{}: {why}", path.display())))
}

fn nanoseconds(number: f64) -> Option<u64> {
    (0.0..=NS_MAX).contains(&number).then(|| rounded(number.round() as u64))
}

fn counted(count: u64, what: &str) -> String {
    let few = if count < 1_000 { ", too few for a tail, which takes thousands" } else { "" };
    format!("{} {what}{few}", grouped(count))
}

fn fio(text: &str) -> Found {
    let report = last_report(text)?;
    let Some(first) = report.jobs.first() else {
        return Err(format!("this is not what fio prints as JSON; run: {JOB}"));
    };
    if let Some(job) = report.jobs.iter().find(|job| job.error > 0) {
        return Err(format!("job {} ended with error {}", job.name(), job.error));
    }
    let timed = report.jobs.iter().filter(|job| job.sync.lat_ns.max > 0);
    let Some(job) = timed.max_by_key(|job| job.sync.lat_ns.max) else {
        let options = report.options(first);
        let kind = options.rw.as_deref().unwrap_or("read");
        return Err(format!("job {} (rw={kind}) has timed no syncs; run: {JOB}", first.name()));
    };
    let name = job.name();
    let options = report.options(job);
    if options.sync_file_range.is_some() {
        return Err(format!(
            "job {name} times sync_file_range, which flushes neither metadata nor the disk's cache and so is \
             no fsync; run: {JOB}"
        ));
    }
    let mut intervals = options.fsync.iter().chain(&options.fdatasync);
    if let Some(writes) = intervals.find(|n| !["0", "1"].contains(&n.as_str())) {
        return Err(format!(
            "job {name} syncs after {writes} writes, a log after each; run: {JOB}"
        ));
    }
    let syncs = &job.sync.lat_ns;
    let (Some(least), Some(most), Some(percentiles)) =
        (syncs.min.and_then(nanoseconds), nanoseconds(syncs.max as f64), &syncs.percentile)
    else {
        return Err(format!("job {name} has no percentiles of its syncs; run: {JOB}"));
    };
    // A percentile is the middle of a bucket, and may lie beyond the worst.
    let point = |(p, ns): (&String, &f64)| {
        let p = p.parse::<f64>().ok().filter(|p| (0.0..=100.0).contains(p))?;
        Some(((p * 1e4).round() as u32, nanoseconds(*ns)?.min(most)))
    };
    let known = Known::of(percentiles.iter().filter_map(point).chain([(0, least), (ALL, most)]));
    let count = syncs.count.unwrap_or(job.write.total_ios);
    let block_size = options.bs.as_deref().unwrap_or("4k");
    Ok((known, counted(count, &format!("syncs of job {name}, bs={block_size}"))))
}

/// The milliseconds with which a text begins.
fn millis(text: &str) -> Option<u64> {
    let number =
        text.trim_start().split(|c: char| !(c.is_ascii_digit() || c == '.' || c == ',')).next()?;
    nanoseconds(number.replace(',', ".").parse::<f64>().ok()? * 1e6)
}

/// The round trip of a line that tells of a reply.
fn reply(line: &str) -> Option<u64> {
    let replies = (line.contains("ttl=") || line.contains("from ")) && !line.contains("dup!");
    millis(line.split_once(" time=").or(line.split_once(" time<")).filter(|_| replies)?.1)
}

/// The percentage of numbers that are missing between the first reply and the last. They have 16 bits, and
/// begin anew below each heading.
fn gaps(text: &str) -> Option<f64> {
    let number = |line: &str| {
        reply(line).and(line.split_once("seq=")?.1.split(' ').next()?.parse::<u16>().ok())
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

fn ping(text: &str) -> Found {
    let text = text.to_lowercase();
    let trips: Vec<u64> = text.lines().filter_map(reply).collect();
    let share = text.split_once("% packet loss").or(text.split_once("% loss"));
    let share = share.and_then(|(before, _)| before.rsplit([' ', '(']).next()?.parse::<f64>().ok());
    // A ping that was killed prints no summary, and some round theirs down. Faults take parts per million.
    let share = share
        .into_iter()
        .chain(gaps(&text))
        .reduce(f64::max)
        .map(|share| (share * 1e4).round() / 1e4);
    let lost = share.filter(|share| *share > 0.0).map_or(String::new(), |share| {
        let flag = format!("--survive 'link_lossy 10s loss={share}%'");
        format!("; {share} % were lost, which no profile has: give `tune` {flag}")
    });
    if let Some(samples) = Samples::of(&trips) {
        return Ok((samples.less(0), counted(samples.count(), "round trips") + &lost));
    }
    let summary = text.split_once("min/avg/max").and_then(|(_, rest)| rest.split_once('='));
    let three = summary.and_then(|(_, figures)| {
        figures.split('/').take(3).map(millis).collect::<Option<Vec<_>>>()
    });
    match three.as_deref() {
        Some(&[least, mean, most]) => {
            let told = format!("its summary alone, with the mean for the median{lost}");
            Ok((Known::of([(0, least), (HALF, mean), (ALL, most)]), told))
        }
        _ if share == Some(100.0) => Err("no ping was answered".to_string()),
        _ => Err("no round trip in it; run: LC_ALL=C ping -c 1000 -i 0.2 HOST".to_string()),
    }
}

#[cfg(test)]
mod tests {
    use host::unit::{Quantiles, parse_quantiles};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn whole(known: &Known) -> Quantiles {
        known.completed(&parse_quantiles("1ms..2ms").unwrap(), Tail::Factor)
    }

    /// Least, median and worst in microseconds.
    fn micros(found: Found) -> [u64; 3] {
        let all = whole(&found.unwrap().0);
        [0, 500_000, 1_000_000].map(|p| all.at_ppm(p) / 1_000)
    }

    fn job(least: u64, median: u64, most: u64) -> Value {
        let percentile = json!({"50.000000": median, "99.990000": most.saturating_add(90_000)});
        let syncs = json!({"min": least, "max": most, "N": 9_000, "percentile": percentile});
        json!({"jobname": "log", "error": 0, "sync": {"lat_ns": syncs}})
    }

    #[test]
    fn the_slowest_job_that_syncs_counts() {
        let jobs = [job(0, 0, 0), job(100_000, 2_000_000, 8_000_000), job(1, 2, 3)];
        let text = format!("note: queue depth is capped\n{}\ndone", json!({"jobs": jobs}));
        assert_eq!(micros(fio(&text)), [100, 2_000, 8_000]);
        assert!(fio(&text[..90]).unwrap_err().contains("cut short"));
    }

    #[test]
    fn the_last_status_report_counts() {
        let report = |most| json!({"jobs": [job(100_000, 300_000, most)]}).to_string();
        let text = format!("{}\nlog: {{text}}\n{}\ndone", report(2_000_000), report(900_000_000));
        assert_eq!(micros(fio(&text)), [100, 300, 900_000]);
        assert!(fio(&text[..text.len() - 20]).unwrap_err().contains("cut short"));
    }

    #[test]
    fn a_repeated_option_has_its_last_value() {
        let options = r#"{"fsync": "16", "fsync": "1", "bs": "2300"}"#;
        let text = format!(r#"{{"global options": {options}, "jobs": [{}]}}"#, job(1, 2, 3));
        assert_eq!(fio(&text).unwrap().1, "9 000 syncs of job \"log\", bs=2300");
    }

    #[test]
    fn sync_file_range_is_refused() {
        let options = json!({"sync_file_range": "write:1"});
        let report = json!({"global options": options, "jobs": [job(1, 2, 3)]});
        assert!(fio(&report.to_string()).unwrap_err().contains("times sync_file_range"));
    }

    #[test]
    fn another_job_is_told_the_right_one() {
        let reads = json!({"global options": {"rw": "randread"}, "jobs": [job(0, 0, 0)]});
        let why = fio(&reads.to_string()).unwrap_err();
        assert!(
            why.contains("(rw=randread) has timed no syncs") && why.contains("--fdatasync=1"),
            "{why}"
        );
        let seldom = json!({"global options": {"fsync": "16"}, "jobs": [job(1, 2, 3)]});
        assert!(fio(&seldom.to_string()).unwrap_err().contains("after 16 writes"));
        assert!(fio("log: (g=0): rw=write").unwrap_err().contains("not what fio prints as JSON"));
    }

    #[test]
    fn pings_of_several_systems_say_the_same() {
        let lines = |line: &str| ["12", "10", "31"].map(|ms| line.replace('#', ms)).concat();
        let texts = [
            lines("64 bytes from a: icmp_seq=1 ttl=64 time=#.0 ms\n")
                + "0% packet loss, time 2003ms",
            lines("Reply from a: bytes=32 time=#ms TTL=57\r\n"),
            "round-trip min/avg/max/stddev = 10.000/12.000/31.000/1.5 ms".to_string(),
        ];
        for text in texts {
            assert_eq!(micros(ping(&text)), [10_000, 12_000, 31_000], "{text}");
        }
        assert!(
            ping("ttl=1 time=1 ms\n3 received, 25% packet loss")
                .unwrap()
                .1
                .contains("25 % were lost")
        );
        assert_eq!(ping("0 received, 100% packet loss").unwrap_err(), "no ping was answered");
    }

    #[test]
    fn lost_pings_are_the_numbers_that_are_missing() {
        let told = |numbers: &[u16]| {
            let reply = |n| format!("64 bytes from a: icmp_seq={n} ttl=64 time=1.0 ms\n");
            let refused = "From b icmp_seq=2 Destination Host Unreachable\n";
            ping(&(numbers.iter().map(reply).collect::<String>() + refused)).unwrap().1
        };
        assert!(told(&[1, 3, 4]).ends_with("loss=25%'"));
        assert!(told(&[65_534, 65_535, 1, 2]).ends_with("loss=20%'"));
        assert!(!told(&[1, 3, 2, 4]).contains("lost"));
        let run = |numbers: &[u16]| {
            let reply = |n| format!("64 bytes from a: seq={n} ttl=64 time=1.0 ms\n");
            "PING a (a): 56 data bytes\n".to_string()
                + &numbers.iter().map(reply).collect::<String>()
        };
        assert!(!ping(&(run(&[43_199, 43_200]) + &run(&[1, 2]))).unwrap().1.contains("lost"));
        let all: Vec<u16> = (0..200).filter(|n| *n != 7).collect();
        assert!(
            ping(&(run(&all) + "199 received, 0% packet loss")).unwrap().1.ends_with("loss=0.5%'")
        );
        let seldom = ping("ttl=1 time=1 ms\n99999 received, 0.001% packet loss").unwrap().1;
        assert!(seldom.ends_with("loss=0.001%'"), "{seldom}");
    }

    proptest! {
        #[test]
        fn whatever_is_read_is_a_distribution(
            text in "(ttl= time=|seq=|min/avg/max|% loss|[0-9]{1,19}|[=/., \n{é]){0,14}",
            figures in [0u64..1 << 43, 0u64..1 << 43, 0u64..1 << 43],
        ) {
            let jobs = json!({"jobs": [job(figures[0], figures[1], figures[2])]}).to_string();
            for (known, _) in [ping(&text), fio(&text), fio(&jobs)].into_iter().flatten() {
                let way = whole(&known.clone().with_median(&whole(&known)).one_way());
                prop_assert!(way.at_ppm(1_000_000) <= whole(&known).at_ppm(1_000_000));
            }
        }
    }
}
