//! Checks the store's state machine against a model that is given the whole committed log. Every
//! entry must have the model's result, on every node and in every boot. The keys and sessions that a
//! node restores from a snapshot must be the model's at that index.
//!
//! `state_machine_safety` compares the nodes with each other, through a hash of their own. It misses
//! a mistake that all nodes make, and state that both the hash and the snapshot omit.
//!
//! A value is identified by its version; the clients verify its bytes. Source: Ongaro's thesis,
//! section 6.3.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use generic_checks::common::entry::{define_invariant, make_without_argument};
use generic_checks::common::rule::BrokenRule;
use seed::check::{Check, ObservedEvent};
use seed::registry::CheckDefinition;
use store::audit::{ApplyResult, Command, Key, Row, TableAudit, WriteAction};

pub const CHECK_DEFINITION: CheckDefinition = define_invariant(
    "the result of every entry, and the keys and sessions in every snapshot, are those that the \
     whole committed log gives",
    make_without_argument::<TableMatchesLog>,
);

#[derive(Clone, Copy)]
struct Session {
    sequence: u64,
    last_used_index: u64,
    result: ApplyResult,
}

impl Session {
    fn row(self, id: u64) -> Row {
        let Session { sequence, last_used_index, result } = self;
        Row::Session { id, sequence, last_used_index, result }
    }
}

fn hash_row(row: &Row) -> u64 {
    #[expect(
        clippy::disallowed_types,
        reason = "its keys are fixed, and the hashes stay in the check"
    )]
    let mut hasher = std::hash::DefaultHasher::new();
    row.hash(&mut hasher);
    hasher.finish()
}

#[derive(Clone, Default)]
struct TableModel {
    sessions: BTreeMap<u64, Session>,
    versions: BTreeMap<Key, u64>,
    /// The XOR of the rows' hashes, which compares a snapshot with an earlier state.
    hash: u64,
}

impl TableModel {
    fn apply(&mut self, index: u64, command: &Command) -> ApplyResult {
        match command {
            Command::OpenSession { max_sessions } => {
                while self.sessions.len() as u64 >= *max_sessions
                    && let Some((id, _)) =
                        self.sessions.iter().min_by_key(|(_, it)| it.last_used_index)
                {
                    self.set_session(*id, None);
                }
                let result = ApplyResult::SessionOpened;
                self.set_session(
                    index,
                    Some(Session { sequence: 0, last_used_index: index, result }),
                );
                result
            }
            Command::Write { session: id, sequence, key, action } => {
                let Some(mut session) = self.sessions.get(id).copied() else {
                    return ApplyResult::NoSession;
                };
                if *sequence > session.sequence {
                    session.sequence = *sequence;
                    session.result = self.write(index, key, *action);
                }
                self.set_session(*id, Some(Session { last_used_index: index, ..session }));
                if *sequence == session.sequence.max(1) {
                    session.result
                } else {
                    ApplyResult::StaleSequence
                }
            }
        }
    }

    fn write(&mut self, index: u64, key: &Key, action: WriteAction) -> ApplyResult {
        let current_version = self.versions.get(key).copied().unwrap_or(0);
        match action {
            WriteAction::CompareAndSet { expected_version }
                if expected_version != current_version =>
            {
                return ApplyResult::VersionMismatch { current_version };
            }
            WriteAction::Delete => self.set_version(key, None),
            _ => self.set_version(key, Some(index)),
        }
        ApplyResult::Done { version: index }
    }

    fn set_session(&mut self, id: u64, new: Option<Session>) {
        let old = self.sessions.remove(&id);
        self.sessions.extend(new.map(|session| (id, session)));
        old.into_iter().chain(new).for_each(|session| self.hash ^= hash_row(&session.row(id)));
    }

    fn set_version(&mut self, key: &Key, new: Option<u64>) {
        let old = self.versions.remove(key);
        self.versions.extend(new.map(|version| (key.clone(), version)));
        for version in old.into_iter().chain(new) {
            self.hash ^= hash_row(&Row::Item { key: key.clone(), version });
        }
    }

    /// Returns the rows in the order in which nodes report them.
    fn rows(&self) -> Vec<Row> {
        let sessions = self.sessions.iter().map(|(id, session)| session.row(*id));
        let items = self
            .versions
            .iter()
            .map(|(key, version)| Row::Item { key: key.clone(), version: *version });
        sessions.chain(items).collect()
    }
}

/// An entry, and what the model made of it.
struct ModelledEntry {
    command: Command,
    result: ApplyResult,
    row_count: u64,
    hash: u64,
}

#[derive(Default)]
struct TableMatchesLog {
    /// The preloaded keys.
    initial: TableModel,
    newest: TableModel,
    log: BTreeMap<u64, ModelledEntry>,
    malformed: BTreeSet<u64>,
    has_diverged: bool,
    compared_count: u64,
    broken_rule: &'static str,
}

impl TableMatchesLog {
    fn check_event(&mut self, observed: &ObservedEvent<'_>) -> Result<(), BrokenRule> {
        match observed.get().filter(|_| !self.has_diverged) {
            // The model has no values, so it only requires the nodes to agree on what is malformed.
            Some(TableAudit::Applied { index, result: ApplyResult::Malformed, .. }) => {
                self.malformed.insert(*index);
                require!(
                    !self.log.contains_key(index),
                    "wrong_result",
                    "rejected entry {index} as malformed, but another node applied it"
                );
            }
            Some(TableAudit::Applied { index, command, result, row_count }) => {
                require!(
                    !self.malformed.contains(index),
                    "wrong_result",
                    "applied entry {index}, which another node rejected as malformed"
                );
                self.compared_count += 1;
                let model = &mut self.newest;
                let expected = self.log.entry(*index).or_insert_with(|| ModelledEntry {
                    command: command.clone(),
                    result: model.apply(*index, command),
                    row_count: (model.sessions.len() + model.versions.len()) as u64,
                    hash: model.hash,
                });
                // `state_machine_safety` reports nodes that apply different entries.
                if expected.command != *command {
                    self.has_diverged = true;
                    self.compared_count = 0;
                    return Ok(());
                }
                require!(
                    expected.result == *result,
                    "wrong_result",
                    "applied entry {index} with the result {result:?}, but the log gives {:?}: {command:?}",
                    expected.result
                );
                require!(
                    expected.row_count == *row_count,
                    "wrong_size",
                    "has {row_count} keys and sessions after entry {index}, but the log gives {}",
                    expected.row_count
                );
            }
            Some(TableAudit::Loaded { index: 0, rows }) if self.log.is_empty() => {
                for row in rows {
                    if let Row::Item { key, version } = row {
                        self.initial.set_version(key, Some(*version));
                    }
                }
                self.newest = self.initial.clone();
            }
            Some(TableAudit::Loaded { index, rows }) => {
                self.compared_count += 1;
                let expected = self
                    .log
                    .range(..=index)
                    .next_back()
                    .map_or(self.initial.hash, |(_, it)| it.hash);
                require!(
                    rows.iter().fold(0, |hash, row| hash ^ hash_row(row)) == expected,
                    "wrong_snapshot",
                    "restored the state after entry {index} with {}",
                    self.describe_difference(*index, rows)
                );
            }
            None => {}
        }
        Ok(())
    }

    fn describe_difference(&self, index: u64, rows: &[Row]) -> String {
        let mut model = self.initial.clone();
        for (index, entry) in self.log.range(..=index) {
            model.apply(*index, &entry.command);
        }
        let expected = model.rows();
        let first = rows.iter().zip(&expected).take_while(|(a, b)| a == b).count();
        let show =
            |rows: &[Row]| rows.get(first).map_or("nothing".into(), |row| format!("{row:?}"));
        format!("{} where the log gives {}", show(rows), show(&expected))
    }
}

impl Check for TableMatchesLog {
    hears!(TableAudit);
    compares!(|check| check.compared_count);
    checks_rules!(|check, observed, _| check.check_event(observed));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_must_agree_on_whether_an_entry_is_malformed() {
        let command = Command::OpenSession { max_sessions: 9 };
        let opened = TableModel::default().apply(1, &command);
        let passes = |results: [ApplyResult; 2]| {
            let mut check = TableMatchesLog::default();
            results.map(|result| {
                let event = &TableAudit::Applied {
                    index: 1,
                    command: command.clone(),
                    result,
                    row_count: 1,
                };
                check.check_event(&ObservedEvent { at: 1, host: 0, boot: 1, event }).is_ok()
            })
        };
        assert_eq!(passes([ApplyResult::Malformed; 2]), [true, true]);
        assert_eq!(passes([ApplyResult::Malformed, opened]), [true, false]);
        assert_eq!(passes([opened, ApplyResult::Malformed]), [true, false]);
    }
}
