//! Writes, parses and judges histories in a short notation.

use judge::recorded::{Consistency, Options, Recording, Report, Sniffer};

/// Parses a history, detecting its dialect.
pub fn read(text: &str) -> Result<Recording, String> {
    let mut sniffer = Sniffer::default();
    let dialect = text.lines().find_map(|line| sniffer.line(line)).ok_or("no dialect")?;
    let mut recording = Recording::new(dialect);
    text.split_inclusive('\n').try_for_each(|line| recording.line(line))?;
    Ok(recording)
}

/// Expands `process type f value; ..` to a log. The type `do` is an invocation and its `ok`, with
/// the response after `->` if it differs from the input.
pub fn log(short: &str) -> String {
    let event = |event: &str| {
        let mut words = event.trim().splitn(4, ' ');
        let [process, kind, f, value] = [(); 4].map(|()| words.next().unwrap_or("nil"));
        let line = |kind: &str, value: &str| format!("{process}\t:{kind}\t:{f}\t{value}\n");
        let (input, output) = value.split_once("->").unwrap_or((value, value));
        match kind {
            "do" => {
                line("invoke", if input.is_empty() { "nil" } else { input }) + &line("ok", output)
            }
            kind => line(kind, value),
        }
    };
    short.split(';').map(event).collect()
}

pub fn options_at(level: Option<Consistency>) -> Options {
    let mut options = Options::default();
    options.consistency = level;
    options
}

pub fn judged(text: &str, options: &Options) -> Report {
    read(text).and_then(|read| read.judge(options)).unwrap_or_else(|why| panic!("{why}\n{text}"))
}

/// Returns the model, verdict and anomalies of a shorthand history.
pub fn verdict_summary(short: &str, options: &Options) -> String {
    let report = judged(&log(short), options);
    let anomalies = report.violation.map(|violation| violation.anomalies).unwrap_or_default();
    [vec![report.model.word(), report.verdict], anomalies].concat().join(" ")
}
