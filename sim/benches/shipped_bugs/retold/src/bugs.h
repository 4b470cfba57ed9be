/* The switchable bugs. At most one is on. */
#ifndef BUGS_H
#define BUGS_H

#include <stdbool.h>

#define BUG_LIST(X) \
    X(commit_earlier_term) \
    X(commit_past_match) \
    X(compacted_log_term_zero) \
    X(leader_survives_failed_write) \
    X(log_reset_before_snapshot) \
    X(old_log_follows_snapshot) \
    X(origin_skips_abandoned_write) \
    X(prevote_hides_terms) \
    X(read_index_before_first_commit) \
    X(read_without_quorum) \
    X(retry_after_snapshot) \
    X(snapshot_keeps_conflict) \
    X(snapshot_merges_state) \
    X(snapshot_never_resent) \
    X(vote_cleared_by_leader) \
    X(vote_not_synced)

#define BUG_ENUM(name) BUG_##name,
typedef enum { NO_BUG, BUG_LIST(BUG_ENUM) BUG_END } Bug;

extern Bug active_bug;
extern bool trace_bug;

/* FAULTY also traces, so it goes last in a condition, after the tests which
 * establish that the correct server would do something else. */
#define BUG_ON(name) (active_bug == BUG_##name)
#define FAULTY(name) (BUG_ON(name) && bug_taken())

bool bug_taken(void);
Bug bug_by_name(const char *name);

#endif
