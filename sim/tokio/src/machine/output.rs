//! What a process prints. It may contain addresses and task ids, which differ between two runs of a
//! seed. So only the run that is shown to the user records it, and no digest of that run is compared.

use events::ProgramEvent;
use events::terminal::displayed_lines;
use harness::mode::RecordOutput;
use host::{Host, Mutex};

/// The output that has not been reported. `None` if the run does not record it.
pub(crate) struct Output(Option<Mutex<Vec<u8>>>);

impl Output {
    pub fn new(host: &Host) -> Output {
        Output(host.attachment::<RecordOutput>().map(|_| Mutex::new(Vec::new())))
    }

    pub fn is_recorded(&self) -> bool {
        self.0.is_some()
    }

    /// Only buffers, because the caller holds the lock of stdout and an event may be logged there.
    pub fn push(&self, bytes: &[u8]) {
        self.0.iter().for_each(|buffer| buffer.lock().extend_from_slice(bytes));
    }

    /// Emits the complete lines.
    pub fn report_lines(&self, host: &Host) {
        let Some(buffer) = &self.0 else { return };
        let Some(end) = buffer.lock().iter().rposition(|byte| *byte == b'\n') else { return };
        let lines: Vec<u8> = buffer.lock().drain(..=end).collect();
        for text in String::from_utf8_lossy(&lines).lines().flat_map(displayed_lines) {
            host.emit(ProgramEvent::Printed { text });
        }
    }
}
