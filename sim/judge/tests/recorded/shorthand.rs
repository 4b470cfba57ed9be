//! Writes, parses and judges histories in a short notation.

use judge::recorded::{Consistency, Options, Recording, Report, Sniffer};

/// Parses a history, detecting its dialect.
pub fn parse_history(text: &str) -> Result<Recording, String> {
    let mut sniffer = Sniffer::default();
    let dialect = text.lines().find_map(|line| sniffer.feed_line(line)).ok_or("no dialect")?;
    let mut recording = Recording::new(dialect);
    text.split_inclusive('\n').try_for_each(|line| recording.line(line))?;
    Ok(recording)
}

/// Expands `process type f value; ..` to a log. The type `do` is an invocation and its `ok`, with
/// the response after `->` if it differs from the input.
pub fn expand_shorthand(short: &str) -> String {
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

pub fn options_for_consistency(level: Option<Consistency>) -> Options {
    Options { consistency: level, ..Default::default() }
}

pub fn judge_text(text: &str, options: &Options) -> Report {
    parse_history(text)
        .and_then(|read| read.judge(options).map_err(|error| error.to_string()))
        .unwrap_or_else(|why| panic!("{why}\n{text}"))
}

/// Returns the model, verdict and anomalies of a shorthand history.
pub fn verdict_summary(short: &str, options: &Options) -> String {
    let report = judge_text(&expand_shorthand(short), options);
    let anomalies = report.violation.map(|violation| violation.anomalies).unwrap_or_default();
    [vec![report.model.as_str(), report.verdict], anomalies].concat().join(" ")
}
