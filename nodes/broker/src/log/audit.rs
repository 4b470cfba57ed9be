//! Describes a log to the simulator's checks.

use super::writer::LogWriter;
use super::{LogShared, PartitionLog};
use crate::audit::{LogView, ReplicaAudit};

impl LogShared {
    /// Reports the state that is derived from the batches.
    pub(super) fn audit_state(&self) {
        let state = self.lock_state();
        // A truncation reverts the state only at its end, and not at all if it fails.
        if !cfg!(madsim) || state.is_truncating() {
            return;
        }
        let log = LogView {
            first_segment_base: state.first_segment_base,
            end: state.end_offset,
            epochs: state.epochs.starting_in_range(i64::MIN, i64::MAX).to_vec(),
            producers: state.producers.audit_batches(),
            max_producers: state.producers.capacity,
            may_lack_producers: state.producers.may_be_incomplete,
        };
        self.host.emit(ReplicaAudit::LogState { place: self.partition_id.clone(), log });
    }

    pub(super) fn audit_deferred_fsync(&self, records: u64) {
        let limits = &self.commit_limits;
        self.host.emit(ReplicaAudit::FsyncDeferred {
            place: self.partition_id.clone(),
            records,
            max_records: limits.fsync_after_records,
            max_delay_ns: limits.max_fsync_delay.map_or(0, |delay| delay.as_nanos() as u64),
        });
    }

    pub(super) fn audit_truncation_of(&self, base: i64, unlinks: bool) {
        self.host.emit(ReplicaAudit::SegmentTruncating {
            place: self.partition_id.clone(),
            base,
            unlinks,
        });
    }

    /// Reports what the marker that was just written claims.
    pub(super) fn audit_marker(&self, writer: &LogWriter) {
        if cfg!(madsim)
            && let Some(active) = &writer.active_segment
            && let Some(segment) = self.lock_state().segments.last()
        {
            self.host.emit(ReplicaAudit::MarkerWritten {
                place: self.partition_id.clone(),
                base: segment.base_offset,
                durable_bytes: active.marker_confirmed_bytes,
            });
        }
    }

    /// Reports that the log counts on all of its last segment being durable.
    pub(super) fn audit_last_segment_synced(&self) {
        if cfg!(madsim)
            && let Some(segment) = self.lock_state().segments.last()
        {
            self.host.emit(ReplicaAudit::SegmentSynced {
                place: self.partition_id.clone(),
                base: segment.base_offset,
            });
        }
    }
}

impl PartitionLog {
    pub(crate) fn audit_state(&self) {
        self.inner.audit_state();
    }
}
