//! Records a run as it executes: a size-limited [`Recording`] for the HTML report, a complete
//! Perfetto trace, and a [`History`] of client operations for external checkers. The first two
//! receive the simulator's observer events, and the time spans that `spans` derives from them.

mod film;
mod history;
mod perfetto;
mod reel;
mod spans;

use kernel::Time;
use kernel::observe::{Observer, Seen};
use kernel::outcome::Outcome;

pub use film::Film;
pub use history::History;
pub use perfetto::Perfetto;
use spans::Spans;
pub use spans::faults;

use kernel::error::Error;

/// The observer of the `run` command. It forwards events to the requested outputs.
#[derive(Default)]
pub struct Recorder {
    spans: Spans,
    film: Option<Film>,
    perfetto: Option<Perfetto>,
    /// The history of client operations, until the caller takes it.
    pub history: Option<History>,
}

impl Recorder {
    /// Creates a recorder, or returns `None` if no output was requested.
    pub fn of(
        film: Option<Film>,
        perfetto: Option<Perfetto>,
        history: Option<History>,
    ) -> Option<Recorder> {
        let wanted = film.is_some() || perfetto.is_some() || history.is_some();
        wanted.then(|| Recorder { film, perfetto, history, ..Recorder::default() })
    }

    /// Ends all open spans, completes the Perfetto trace, and returns the recording.
    pub fn finish(&mut self, outcome: &Outcome) -> Result<Option<Film>, Error> {
        self.spans.end_all(outcome.virtual_ns);
        self.pass_spans_on();
        self.perfetto.take().map(|perfetto| perfetto.finish(outcome)).transpose()?;
        Ok(self.film.take())
    }

    fn pass_spans_on(&mut self) {
        for span in self.spans.ended.drain(..) {
            if let Some(perfetto) = &mut self.perfetto {
                perfetto.span(&span);
            }
            if let Some(film) = &mut self.film {
                film.span(span);
            }
        }
    }
}

impl Observer for Recorder {
    fn begin(&mut self, hosts: &[&str], nodes: usize) {
        self.film.iter_mut().for_each(|film| film.begin(hosts, nodes));
        self.perfetto.iter_mut().for_each(|perfetto| perfetto.begin(hosts, nodes));
    }

    fn see(&mut self, at_ns: Time, seen: &Seen<'_>) {
        self.history.iter_mut().for_each(|history| history.see(at_ns, seen));
        self.spans.see(at_ns, seen);
        self.pass_spans_on();
        if !spans::tells_all_of(seen) {
            self.film.iter_mut().for_each(|film| film.see(at_ns, seen));
            self.perfetto.iter_mut().for_each(|perfetto| perfetto.see(at_ns, seen));
        }
    }
}
