//! A run written down while it goes, for those who want to look at it: a [`Film`] of bounded size for the
//! page, and a file for Perfetto that has everything. Both hear what the kernel tells an observer, and the
//! stretches of time that `spans` makes of it. A [`History`] has what clients asked, for other checkers.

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

/// The observer of `run`.
#[derive(Default)]
pub struct Recorder {
    spans: Spans,
    film: Option<Film>,
    perfetto: Option<Perfetto>,
    /// What clients asked, until it is taken.
    pub history: Option<History>,
}

impl Recorder {
    /// `None` if nothing is wanted.
    pub fn of(
        film: Option<Film>,
        perfetto: Option<Perfetto>,
        history: Option<History>,
    ) -> Option<Recorder> {
        let wanted = film.is_some() || perfetto.is_some() || history.is_some();
        wanted.then(|| Recorder { film, perfetto, history, ..Recorder::default() })
    }

    /// The run is over: ends Perfetto's file, and hands out the film.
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
