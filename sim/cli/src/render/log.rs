//! `--log FILTER`: streams the simulator's internal log to stderr. Lines have the virtual time and
//! the host but no wall-clock time, so two runs of one seed log the same text.
//!
//! The log is for debugging the simulator itself. To understand a run, use its timeline and trace.

use std::fmt::{self, Write as _};

use runner::error::Error;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Starts logging for the rest of the process.
pub(crate) fn init_logging(filter: &str) -> Result<(), Error> {
    let filter = EnvFilter::try_new(filter).map_err(|e| {
        Error::usage(format!("invalid filter in --log {filter}: {e}; try `--log debug`"))
    })?;
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .event_format(VirtualTimeLogFormat)
        .init();
    Ok(())
}

struct VirtualTimeLogFormat;

#[derive(Default)]
struct LogEventFields {
    at_ns: Option<u64>,
    host: String,
    source: String,
    message_and_fields: String,
}

impl Visit for LogEventFields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        match field.name() {
            "at_ns" => self.at_ns = Some(value),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "host" => self.host = value.to_string(),
            "source" => self.source = value.to_string(),
            _ => self.record_debug(field, &value),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _ = match field.name() {
            "message" => write!(self.message_and_fields, " {value:?}"),
            name => write!(self.message_and_fields, " {name}={value:?}"),
        };
    }
}

impl<S, N> FormatEvent<S, N> for VirtualTimeLogFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut fields = LogEventFields::default();
        event.record(&mut fields);
        let at = fields.at_ns.map_or(String::new(), host::unit::show_millis);
        let LogEventFields { host, source, message_and_fields: rest, .. } = fields;
        let level = event.metadata().level();
        writeln!(writer, "{at:>13} {host:<4} {level:>5} {source:<7}{rest}")
    }
}
