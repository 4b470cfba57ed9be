//! Records a run as it executes: a size-limited [`RunRecording`] for the HTML report, a complete
//! Perfetto trace, and a [`JepsenHistory`] of client operations for external checkers. The first
//! two receive the simulator's observer events, and the time spans that `spans` derives from them.

mod buffer;
mod history;
mod perfetto;
mod recording;
mod spans;

pub use history::JepsenHistory;
pub use perfetto::PerfettoWriter;
pub use recording::RunRecording;
use runner::error::Error;
use seed::Time;
use seed::observe::{ObservedActivity, Observer};
use seed::outcome::Outcome;
use spans::SpanBuilder;

/// The observer of the `run` command. It forwards events to the requested outputs.
#[derive(Default)]
pub struct RunRecorder {
    span_builder: SpanBuilder,
    recording: Option<RunRecording>,
    perfetto: Option<PerfettoWriter>,
    /// The history of client operations, until the caller takes it.
    pub history: Option<JepsenHistory>,
}

impl RunRecorder {
    /// Creates a recorder, or returns `None` if no output was requested.
    pub(crate) fn for_outputs(
        recording: Option<RunRecording>,
        perfetto: Option<PerfettoWriter>,
        history: Option<JepsenHistory>,
    ) -> Option<RunRecorder> {
        let wanted = recording.is_some() || perfetto.is_some() || history.is_some();
        wanted.then(|| RunRecorder { recording, perfetto, history, ..RunRecorder::default() })
    }

    /// Ends all open spans, completes the Perfetto trace, and returns the recording, and whether the
    /// trace was written.
    pub fn finish(&mut self, run: &Outcome) -> (Option<RunRecording>, Result<(), Error>) {
        self.span_builder.end_all(run.virtual_ns);
        self.flush_spans();
        (self.recording.take(), self.perfetto.take().map_or(Ok(()), |it| it.finish(run)))
    }

    fn flush_spans(&mut self) {
        for span in self.span_builder.ended.drain(..) {
            if let Some(perfetto) = &mut self.perfetto {
                perfetto.write_span(&span);
            }
            if let Some(recording) = &mut self.recording {
                recording.record_span(span);
            }
        }
    }
}

impl Observer for RunRecorder {
    fn begin(&mut self, hosts: &[&str], nodes: usize) {
        self.recording.iter_mut().for_each(|recording| recording.begin(hosts, nodes));
        self.perfetto.iter_mut().for_each(|perfetto| perfetto.begin(hosts, nodes));
    }

    fn see(&mut self, at_ns: Time, activity: &ObservedActivity<'_>) {
        self.history.iter_mut().for_each(|history| history.record_op_or_fault(at_ns, activity));
        self.span_builder.record_activity(at_ns, activity);
        self.flush_spans();
        if !spans::is_covered_by_span(activity) {
            self.recording.iter_mut().for_each(|recording| recording.see(at_ns, activity));
            self.perfetto.iter_mut().for_each(|perfetto| perfetto.see(at_ns, activity));
        }
    }
}
