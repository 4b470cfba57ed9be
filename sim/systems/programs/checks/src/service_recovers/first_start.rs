//! Tests recovery with a client that cannot start twice. The seed is replayed so that the client
//! starts as if for the first time after the faults. If it is not served then, a replay without
//! faults shows whether such a start works at all.

use seed::control::{ControlRun, FirstStart};

use super::{Control, Served, Unserved};

#[derive(Default)]
pub(super) struct FirstStartSearch {
    tried: Vec<FirstStart>,
    /// The clients that the last try did not serve, until the run without faults explains that.
    suspects: Vec<Unserved>,
    served_on_fresh_files: Served,
    has_served_late_writer: bool,
}

impl FirstStartSearch {
    pub fn next_run(&self, useful_starts: &[FirstStart]) -> Option<ControlRun> {
        if !self.suspects.is_empty() {
            return self.tried.last().copied().map(ControlRun::WithFirstStartWithoutFaults);
        }
        let start = useful_starts.iter().find(|it| !self.tried.contains(it))?;
        (!self.has_served_late_writer).then_some(ControlRun::WithFirstStart(*start))
    }

    /// Whether a replay with the same load and faults has served this client.
    pub fn has_served(&self, client: &Unserved) -> bool {
        self.served_on_fresh_files.contains(&(client.host, client.is_after_read_back))
    }

    /// Takes the result of a run with faults. `excused` has the clients of the seed's own run.
    pub fn suspect(&mut self, start: FirstStart, run: Control, excused: &[Unserved]) {
        self.tried.push(start);
        if start == FirstStart::OnFreshFiles {
            self.served_on_fresh_files = run.served;
            // Other clients may need their files. One that still reaches no server is held up by
            // something else.
            let is_freed = |client: &Unserved| {
                let is_same = |it: &&Unserved| {
                    (it.host, it.is_after_read_back) == (client.host, client.is_after_read_back)
                };
                excused.iter().find(is_same).is_some_and(Unserved::has_failed_locally)
                    && !client.has_failed_locally()
            };
            self.suspects = run.unserved.into_iter().filter(is_freed).collect();
        } else {
            // Writers may wait for each other, and one that is served is stopped.
            self.has_served_late_writer = run.has_served_writer;
            self.suspects =
                Vec::from_iter(run.unserved_first_start.filter(|_| !run.has_served_writer));
        }
    }

    /// Takes the result of the run without faults. Returns a client that only faults kept from
    /// being served, if there is one.
    pub fn confirm(&mut self, run: &Control) -> Option<Unserved> {
        let client = std::mem::take(&mut self.suspects).into_iter().find(|client| {
            let stage = client.is_after_read_back;
            // If clients compete, another may be the one that loses in this run.
            let is_rival =
                |it: &Unserved| it.is_after_read_back == stage && it.excuse == client.excuse;
            let has_rival = client.excuse.is_some() && run.unserved.iter().any(is_rival);
            !has_rival && run.served.contains(&(client.host, stage))
        })?;
        let replay = match self.tried.last()? {
            FirstStart::OnFreshFiles => "the seed was replayed with its files reset at each start",
            _ => "the faults were repeated before its first start",
        };
        let why = format!("could not test that, so {replay}. It {}", client.why);
        Some(Unserved { why, excuse: None, ..client })
    }
}
