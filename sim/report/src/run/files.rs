//! The files that are recorded during a run: the HTML report, the Perfetto trace and the operation
//! history.

use std::path::Path;
use std::sync::{Arc, Mutex};

use kernel::error::Error;
use kernel::files::{check_writable, write_atomically};
use kernel::observe::Observer;
use kernel::outcome::Examined;
use kernel::parallel::locked;

use super::html;
use super::record::{History, PerfettoWriter, Recorder, Recording};
use super::text::RunReport;
use crate::terminal::{Paint, err};

/// The requested files of one run.
pub struct RunFiles<'a> {
    report: Option<&'a Path>,
    perfetto: Option<&'a Path>,
    history: Option<&'a Path>,
    /// `None` if no file was requested.
    recorder: Option<Arc<Mutex<Recorder>>>,
    /// The data for the HTML report, available once the run has ended.
    recording: Option<Recording>,
}

impl<'a> RunFiles<'a> {
    /// Checks that the files can be written, and starts the Perfetto trace.
    pub fn open(
        report: Option<&'a Path>,
        perfetto: Option<&'a Path>,
        history: Option<&'a Path>,
    ) -> Result<RunFiles<'a>, Error> {
        if report.is_some() && report == perfetto {
            return Err(Error::usage(
                "--report and --perfetto name the same file; give each a different one",
            ));
        }
        report.map_or(Ok(()), |path| check_writable(path, "html"))?;
        perfetto.map_or(Ok(()), |path| check_writable(path, "json"))?;
        let trace = perfetto.map(PerfettoWriter::create).transpose()?;
        history.map_or(Ok(()), |path| check_writable(path, "edn"))?;
        let recorder = Recorder::of(
            report.map(|_| Recording::default()),
            trace,
            history.map(|_| History::default()),
        );
        let recorder = recorder.map(|recorder| Arc::new(Mutex::new(recorder)));
        Ok(RunFiles { report, perfetto, history, recorder, recording: None })
    }

    /// The observer that the run needs, if any.
    pub fn observer(&self) -> Option<Arc<Mutex<dyn Observer>>> {
        let recorder = self.recorder.clone()?;
        Some(recorder)
    }

    /// Completes the Perfetto trace and writes the history. A history in the run's evidence takes
    /// precedence over the recorded one.
    pub fn finish(&mut self, run: &mut Examined) -> Result<(), Error> {
        let Some(recorder) = &self.recorder else { return Ok(()) };
        let mut recorder = locked(recorder);
        self.recording = recorder.finish(&run.outcome)?;
        if let Some(path) = self.perfetto {
            err(&format!("Perfetto trace written to {}\n", path.display()));
        }
        if let Some(path) = self.history {
            let recorded = || recorder.history.take().and_then(History::edn);
            let history = run.evidence.history.take().or_else(recorded).ok_or_else(|| {
                Error::usage(
                    "--keep-history: the run has no history: no client accessed a key or printed \
                     an operation",
                )
            })?;
            write_atomically(path, &history)?;
            err(&format!("history written to {}\n", path.display()));
        }
        Ok(())
    }

    /// Writes the HTML report, after [`RunFiles::finish`].
    pub fn write_report(self, run_report: &RunReport<'_>) -> Result<(), Error> {
        if let Some((path, recording)) = self.report.zip(self.recording) {
            write_atomically(
                path,
                &html::render(&RunReport { paint: Paint::Off, ..run_report.clone() }, recording),
            )?;
            err(&format!("report written to {}\n", path.display()));
        }
        Ok(())
    }
}
