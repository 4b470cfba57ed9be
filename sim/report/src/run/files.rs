//! The files that are recorded during a run: the HTML report, the Perfetto trace and the operation
//! history.

use std::path::Path;
use std::sync::{Arc, Mutex};

use runner::error::Error;
use runner::files::{check_writable, write_atomically};
use runner::parallel::lock_ignoring_poison;
use seed::observe::Observer;
use seed::outcome::Outcome;

use super::html;
use super::record::{JepsenHistory, PerfettoWriter, RunRecorder, RunRecording};
use super::text::RunReport;
use crate::terminal::{ColourMode, defer_error, print_stderr};

/// The requested files of one run.
pub struct RunOutputFiles<'a> {
    html_report_path: Option<&'a Path>,
    perfetto_path: Option<&'a Path>,
    history_path: Option<&'a Path>,
    /// `None` if no file was requested.
    recorder: Option<Arc<Mutex<RunRecorder>>>,
    /// The data for the HTML report, available once the run has ended.
    recording: Option<RunRecording>,
}

impl<'a> RunOutputFiles<'a> {
    /// Checks that the files can be written, and starts the Perfetto trace.
    pub fn open(
        html_report_path: Option<&'a Path>,
        perfetto_path: Option<&'a Path>,
        history_path: Option<&'a Path>,
    ) -> Result<RunOutputFiles<'a>, Error> {
        if html_report_path.is_some() && html_report_path == perfetto_path {
            return Err(Error::usage(
                "--report and --perfetto name the same file; give each a different one",
            ));
        }
        html_report_path.map_or(Ok(()), |path| check_writable(path, "html"))?;
        perfetto_path.map_or(Ok(()), |path| check_writable(path, "json"))?;
        let trace = perfetto_path.map(PerfettoWriter::create).transpose()?;
        history_path.map_or(Ok(()), |path| check_writable(path, "edn"))?;
        let recorder = RunRecorder::for_outputs(
            html_report_path.map(|_| RunRecording::default()),
            trace,
            history_path.map(|_| JepsenHistory::default()),
        );
        let recorder = recorder.map(|recorder| Arc::new(Mutex::new(recorder)));
        Ok(RunOutputFiles {
            html_report_path,
            perfetto_path,
            history_path,
            recorder,
            recording: None,
        })
    }

    /// The observer that the run needs, if any.
    pub fn observer(&self) -> Option<Arc<Mutex<dyn Observer>>> {
        let recorder = self.recorder.clone()?;
        Some(recorder)
    }

    /// Completes the Perfetto trace and writes the history. A history in the run's evidence takes
    /// precedence over the recorded one.
    pub fn finish(&mut self, run: &mut Outcome) {
        let Some(recorder) = &self.recorder else { return };
        let mut recorder = lock_ignoring_poison(recorder);
        let (recording, traced) = recorder.finish(run);
        self.recording = recording;
        if let Some(path) = self.perfetto_path {
            let text = format!("Perfetto trace written to {}\n", path.display());
            defer_error(traced.map(|()| print_stderr(&text)));
        }
        if let Some(path) = self.history_path {
            let recorded = || recorder.history.take().and_then(JepsenHistory::into_edn);
            let history = run.evidence.history_edn.take().or_else(recorded).ok_or_else(|| {
                Error::usage(
                    "--keep-history: the run has no history: no client accessed a key or printed \
                     an operation",
                )
            });
            let announce = |()| print_stderr(&format!("history written to {}\n", path.display()));
            defer_error(history.and_then(|it| write_atomically(path, &it)).map(announce));
        }
    }

    /// Writes the HTML report, after [`RunOutputFiles::finish`].
    pub fn write_html_report(self, run_report: &RunReport<'_>) -> Result<(), Error> {
        if let Some((path, recording)) = self.html_report_path.zip(self.recording) {
            write_atomically(
                path,
                &html::render_html_report(
                    &RunReport { colour_mode: ColourMode::Off, ..run_report.clone() },
                    recording,
                ),
            )?;
            if run_report.test_command.is_none() {
                print_stderr(&format!("report written to {}\n", path.display()));
            }
        }
        Ok(())
    }
}
