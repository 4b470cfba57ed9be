/* Raft with pre-vote, check-quorum, pipelined replication and ReadIndex. The
 * caller sets `now`, feeds in messages and requests, then calls raft_flush. */
#ifndef RAFT_H
#define RAFT_H

#include "storage.h"

#define MAX_ID 9

typedef struct {
    int id;
    unsigned peers; /* bit K is set if member K is a peer */
    u64 election_ms, seed;
    bool redirect;
    int client_port;
} Config;

/* The first byte of a message. */
typedef enum {
    MSG_PREVOTE,
    MSG_PREVOTE_REPLY,
    MSG_VOTE,
    MSG_VOTE_REPLY,
    MSG_APPEND,
    MSG_APPEND_REPLY,
    MSG_SNAPSHOT,
    MSG_SNAPSHOT_REPLY,
    MSG_PROPOSE,
    MSG_READ,
    MSG_READ_REPLY,
    MSG_NEWER_TERM,
} MessageType;

/* The leader's view of one follower. */
typedef struct {
    enum { PROBING, STREAMING, SENDING_SNAPSHOT } state;
    u64 match, next;
    bool waiting; /* a probe or a snapshot chunk is unanswered */
    u64 told_commit, round, heard_at;
    u64 snapshot_index, snapshot_offset, chunk_sent_at;
} Progress;

typedef struct {
    int from;
    u64 id, index, round;
} PendingRead;

typedef struct {
    Config config;
    Storage log;
    u64 now, random;

    enum { FOLLOWER, CANDIDATE, LEADER } role;
    int leader; /* 0 if unknown */
    u64 commit;
    u64 deadline; /* of the next heartbeat on a leader, else of the next election */
    u64 leader_heard_at;
    unsigned prevotes, votes; /* bit sets; prevotes is 0 outside a pre-vote */
    Buf held;                 /* messages that wait for the next sync */

    Progress progress[MAX_ID + 1];
    u64 term_start; /* the last index once this leader had taken office */
    u64 round;      /* numbers the heartbeat rounds that confirm reads */
    PendingRead *reads;
    size_t read_count;

    Buf incoming; /* a partly received snapshot */
    u64 incoming_term, incoming_index;

    /* Says that read `id` may be served once `index` is applied. */
    void (*read_ready)(void *owner, u64 id, u64 index);
    void *owner;
} Raft;

void raft_start(Raft *r, const Config *config, u64 now);
void raft_receive(Raft *r, Slice message);
void raft_tick(Raft *r);
void raft_flush(Raft *r);
bool raft_wants_snapshot(const Raft *r, u64 applied);

/* These two need a known leader, and return false if nothing was sent to it. A
 * proposal enters the log at most once, and only with the current term. */
bool raft_propose(Raft *r, Slice data);
bool raft_read(Raft *r, u64 id);

#endif
