//! What a check gets to see: the files after a power loss, and the output before it.

use crate::inode::InodeNumber;
use crate::loss::Loss;
use crate::operation::Change;
use crate::ordering::CrashModel;
use crate::recording::{CrashPoint, Recording, Step};
use crate::tree::Tree;

/// A state after a power loss.
#[derive(Clone, Debug)]
pub struct CrashState {
    /// The files.
    pub tree: Tree,
    /// What the program had written to stdout.
    pub stdout: Vec<u8>,
    /// What it had written to stderr.
    pub stderr: Vec<u8>,
    /// Its exit code, if it had exited.
    pub exit_code: Option<i32>,
}

impl CrashState {
    /// Adds what `step` has printed, or its exit code.
    pub(crate) fn add_output(&mut self, step: &Step) {
        match step {
            Step::Printed { is_stdout: true, bytes } => self.stdout.extend(bytes),
            Step::Printed { is_stdout: false, bytes } => self.stderr.extend(bytes),
            Step::Exited(code) => self.exit_code = Some(*code),
            _ => {}
        }
    }
}

impl Recording {
    /// The state with the files `tree`, and the output up to `point`.
    pub(crate) fn state_with(&self, tree: Tree, point: CrashPoint) -> CrashState {
        let mut state =
            CrashState { tree, stdout: Vec::new(), stderr: Vec::new(), exit_code: None };
        self.steps[..point].iter().for_each(|step| state.add_output(step));
        state
    }

    /// The state at `point` if nothing is lost.
    pub fn state_without_loss(&self, point: CrashPoint) -> CrashState {
        self.state_with(self.replay(CrashModel::Posix, point).state_after(&Loss::default()), point)
    }

    /// Three versions of the final state that a useful check rejects at least one of: with garbage in
    /// every file that the program changed or named, without those files, and with nothing changed.
    pub fn ruined_states(&self) -> [CrashState; 3] {
        let mut garbled = self.state_without_loss(self.end());
        let mut emptied = garbled.clone();
        let touched =
            self.operations().filter(|(_, it, _)| !matches!(it.change, Change::Unlink(_)));
        let mut touched: Vec<InodeNumber> = touched.map(|(_, it, _)| it.inode).collect();
        touched.sort_unstable();
        touched.dedup();
        for inode in touched {
            garbled.tree.modify(inode, |file| {
                file.contents_mut().into_iter().for_each(|contents| {
                    contents.resize(0);
                    contents.write(0, vec![0xa5; 100].into());
                });
            });
            emptied.tree.remove_names(inode);
        }
        emptied.tree.delete_unreachable();
        [garbled, emptied, self.state_with(self.base.clone(), self.end())]
    }
}
