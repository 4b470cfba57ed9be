#include "raft.h"

#include <errno.h>
#include <string.h>

#include "bugs.h"
#include "env.h"

#define SNAPSHOT_EVERY 100
#define SNAPSHOT_AT_LATEST 5000
#define CHUNK_BYTES (64 << 10)
#define BATCH_ENTRIES 64
#define BATCH_BYTES (256 << 10)
#define WINDOW_ENTRIES 256
#define WINDOW_BYTES (1 << 20)

#define BIT(id) (1u << (id))
#define FOR_EACH_PEER(r, id) \
    for (int id = 1; id <= MAX_ID; id++) \
        if ((r)->config.peers & BIT(id))

typedef struct {
    MessageType type;
    int from;
    bool ok; /* granted or accepted; on a snapshot chunk, that it is the last */
    u64 term;
    u64 index, log_term; /* the log position that the message is about */
    u64 commit;
    u64 tag;    /* a heartbeat round or a read id, echoed in the reply */
    u64 offset; /* into a snapshot; in a refused append, the next index to try */
    Slice body;
} Message;

static Buf encode(const Raft *r, Message m)
{
    Buf b = {0};
    buf_int(&b, m.type, 1);
    buf_int(&b, r->config.id, 1);
    buf_int(&b, m.ok, 1);
    u64 fields[] = {m.term, m.index, m.log_term, m.commit, m.tag, m.offset};
    for (int i = 0; i < 6; i++)
        buf_int(&b, fields[i], 8);
    buf_add(&b, m.body.data, m.body.len);
    return b;
}

static Message decode(Slice s)
{
    Message m;
    m.type = take_int(&s, 1);
    m.from = take_int(&s, 1);
    m.ok = take_int(&s, 1);
    u64 *fields[] = {&m.term, &m.index, &m.log_term, &m.commit, &m.tag, &m.offset};
    for (int i = 0; i < 6; i++)
        *fields[i] = take_int(&s, 8);
    m.body = s;
    return m;
}

/* For messages that promise nothing about this member's disk. */
static bool send_now(Raft *r, int to, Message m)
{
    m.term = r->log.term;
    Buf b = encode(r, m);
    bool sent = peer_send(to, view(&b));
    buf_free(&b);
    return sent;
}

static void send_after_sync(Raft *r, int to, u64 term, Message m)
{
    m.term = term;
    Buf b = encode(r, m);
    buf_int(&r->held, to, 1);
    buf_blob(&r->held, view(&b));
    buf_free(&b);
}

/* Whether the peers in `set`, together with this member, are a majority. */
static bool is_quorum(const Raft *r, unsigned set)
{
    int members = __builtin_popcount(r->config.peers) + 1;
    return __builtin_popcount(set | BIT(r->config.id)) > members / 2;
}

static bool within(const Raft *r, u64 since, int timeouts)
{
    return r->now - since < timeouts * r->config.election_ms;
}

/* Elections */

static void reset_election_timer(Raft *r)
{
    r->random = r->random * 6364136223846793005ull + 1442695040888963407ull;
    r->deadline = r->now + r->config.election_ms + (r->random >> 33) % r->config.election_ms;
}

static void become_follower(Raft *r, u64 term)
{
    if (r->role != FOLLOWER || term > r->log.term)
        log_line("became follower at term %llu", term);
    if (term > r->log.term)
        storage_set_vote(&r->log, term, 0);
    /* Otherwise the timer runs on, so that a candidate which cannot win does
     * not hold back one which can. */
    if (r->role == LEADER)
        reset_election_timer(r);
    r->role = FOLLOWER;
    r->leader = 0;
    r->prevotes = 0;
    r->read_count = 0;
}

static void become_leader(Raft *r)
{
    log_line("became leader at term %llu", r->log.term);
    r->role = LEADER;
    r->leader = r->config.id;
    r->prevotes = 0;
    r->deadline = r->now;
    FOR_EACH_PEER(r, id)
        r->progress[id] = (Progress){.next = r->log.last + 1, .heard_at = r->now};
    /* Entries of earlier terms commit only together with one of this term. */
    if (!FAULTY(commit_earlier_term))
        storage_put(&r->log, r->log.last + 1, r->log.term, (Slice){"", 0, false});
    r->term_start = r->log.last;
}

static void canvass(Raft *r, MessageType type, u64 term)
{
    reset_election_timer(r);
    r->leader = 0;
    Message m = {.type = type, .index = r->log.last};
    m.log_term = storage_term_at(&r->log, r->log.last);
    FOR_EACH_PEER(r, id)
        send_after_sync(r, id, term, m);
}

static void become_candidate(Raft *r)
{
    storage_set_vote(&r->log, r->log.term + 1, r->config.id);
    log_line("became candidate at term %llu", r->log.term);
    r->role = CANDIDATE;
    r->prevotes = r->votes = 0;
    canvass(r, MSG_VOTE, r->log.term);
}

static bool is_up_to_date(const Raft *r, const Message *m)
{
    u64 last_term = storage_term_at(&r->log, r->log.last);
    if (m->log_term > last_term || (m->log_term == last_term && m->index >= r->log.last))
        return true;
    return r->log.last == r->log.base && m->log_term > 0 && FAULTY(compacted_log_term_zero);
}

/* A pre-vote names the term that its sender would start, and a grant echoes it.
 * A refusal carries our own term, from which a lagging sender catches up. */
static void on_prevote(Raft *r, const Message *m)
{
    if (m->term < r->log.term && FAULTY(prevote_hides_terms))
        return;
    bool has_leader = r->role == LEADER || (r->leader && within(r, r->leader_heard_at, 1));
    bool grant = m->term > r->log.term && !has_leader && is_up_to_date(r, m);
    u64 term = grant && !BUG_ON(prevote_hides_terms) ? m->term : r->log.term;
    send_after_sync(r, m->from, term, (Message){.type = MSG_PREVOTE_REPLY, .ok = grant});
}

static void on_prevote_grant(Raft *r, const Message *m)
{
    if (!r->prevotes || (m->term < r->log.term && FAULTY(prevote_hides_terms)))
        return;
    if (m->term != r->log.term + !BUG_ON(prevote_hides_terms))
        return;
    r->prevotes |= BIT(m->from);
    if (is_quorum(r, r->prevotes))
        become_candidate(r);
}

static void on_vote(Raft *r, const Message *m)
{
    bool grant = (!r->log.vote || r->log.vote == m->from) && is_up_to_date(r, m);
    if (grant) {
        storage_set_vote(&r->log, r->log.term, m->from);
        r->prevotes = 0;
        reset_election_timer(r);
    }
    send_after_sync(r, m->from, r->log.term, (Message){.type = MSG_VOTE_REPLY, .ok = grant});
}

static void on_vote_reply(Raft *r, const Message *m)
{
    if (r->role != CANDIDATE || !m->ok)
        return;
    r->votes |= BIT(m->from);
    if (is_quorum(r, r->votes))
        become_leader(r);
}

/* The follower's side of replication */

static void follow(Raft *r, int leader)
{
    if (r->leader != leader) {
        become_follower(r, r->log.term);
        r->leader = leader;
        log_line("following n%d at term %llu", leader, r->log.term);
        if (r->log.vote && FAULTY(vote_cleared_by_leader))
            storage_set_vote(&r->log, r->log.term, 0);
    }
    r->leader_heard_at = r->now;
    reset_election_timer(r);
}

static void on_append(Raft *r, const Message *m)
{
    Storage *log = &r->log;
    Message reply = {.type = MSG_APPEND_REPLY, .index = m->index, .tag = m->tag};

    /* What lies below the base is committed, so it matches any leader's log. */
    u64 our_term = storage_term_at(log, m->index);
    if (m->index > log->last || (m->index >= log->base && our_term != m->log_term)) {
        /* Skip the whole conflicting term, not one entry per round trip. */
        reply.offset = MIN(m->index, log->last + 1);
        while (reply.offset > r->commit + 1 && storage_term_at(log, reply.offset - 1) == our_term)
            reply.offset--;
        send_after_sync(r, m->from, log->term, reply);
        return;
    }

    for (Slice body = m->body; body.len;) {
        u64 term = take_int(&body, 8);
        Slice data = take_blob(&body);
        if (body.bad)
            return;
        u64 index = ++reply.index;
        if (index <= log->base || storage_term_at(log, index) == term)
            continue;
        if (index <= r->commit)
            die("entry %llu conflicts with a committed entry", index);
        storage_put(log, index, term, data);
    }

    /* Entries past this message may be left over from another leader. */
    u64 commit = MAX(r->commit, MIN(m->commit, reply.index));
    if (MIN(m->commit, log->last) > commit && FAULTY(commit_past_match))
        commit = MIN(m->commit, log->last);
    r->commit = commit;
    reply.ok = true;
    send_after_sync(r, m->from, log->term, reply);
}

static void on_snapshot(Raft *r, const Message *m)
{
    Message reply = {.type = MSG_SNAPSHOT_REPLY, .index = m->index};
    if (m->index <= r->commit || storage_term_at(&r->log, m->index) == m->log_term) {
        /* Installing it would discard entries that we may have acknowledged. */
        reply.ok = true;
    } else {
        if (r->incoming_term != m->term || r->incoming_index != m->index)
            buf_free(&r->incoming);
        r->incoming_term = m->term;
        r->incoming_index = m->index;
        if (m->offset == r->incoming.len) {
            buf_add(&r->incoming, m->body.data, m->body.len);
            if (m->ok) {
                reply.ok = storage_install(&r->log, view(&r->incoming));
                log_line("%s snapshot at index %llu", reply.ok ? "installed" : "refused", m->index);
                buf_free(&r->incoming);
            }
        }
        reply.offset = r->incoming.len;
    }
    if (reply.ok)
        r->commit = MAX(r->commit, m->index);
    send_after_sync(r, m->from, r->log.term, reply);
}

/* The leader's side of replication */

static void send_append(Raft *r, int to, int max_entries)
{
    Progress *p = &r->progress[to];
    Message m = {.type = MSG_APPEND, .commit = r->commit, .tag = r->round};
    Buf body = {0};
    /* A follower that needs a snapshot gets heartbeats at index 0, which always matches. */
    if (p->next > r->log.base) {
        m.index = p->next - 1;
        m.log_term = storage_term_at(&r->log, m.index);
        u64 end = MIN(r->log.last, m.index + max_entries), index = m.index;
        while (index < end && body.len < BATCH_BYTES) {
            Entry *e = storage_entry(&r->log, ++index);
            buf_int(&body, e->term, 8);
            buf_blob(&body, view(&e->data));
        }
        if (p->state == STREAMING)
            p->next = index + 1;
        p->told_commit = MIN(r->commit, index);
    }
    m.body = view(&body);
    send_now(r, to, m);
    buf_free(&body);
}

static void send_snapshot(Raft *r, int to)
{
    Progress *p = &r->progress[to];
    if (!within(r, p->heard_at, 1))
        return;
    if (p->state == SENDING_SNAPSHOT && p->waiting &&
        (within(r, p->chunk_sent_at, 1) || FAULTY(snapshot_never_resent)))
        return;
    if (p->state != SENDING_SNAPSHOT || p->snapshot_index != r->log.base) {
        log_line("sending snapshot at index %llu to n%d", r->log.base, to);
        p->state = SENDING_SNAPSHOT;
        p->snapshot_index = r->log.base;
        p->snapshot_offset = 0;
    }
    Slice rest = view(&r->log.snapshot);
    take(&rest, p->snapshot_offset);
    Message m = {.type = MSG_SNAPSHOT, .index = r->log.base, .log_term = r->log.snapshot_term};
    m.offset = p->snapshot_offset;
    m.body = take(&rest, MIN(rest.len, CHUNK_BYTES));
    m.ok = rest.len == 0;
    send_now(r, to, m);
    p->waiting = true;
    p->chunk_sent_at = r->now;
}

static bool window_is_open(const Raft *r, const Progress *p)
{
    size_t bytes = 0;
    for (u64 i = MAX(p->match, r->log.base) + 1; i < p->next; i++)
        bytes += storage_entry(&r->log, i)->data.len;
    return p->next - p->match <= WINDOW_ENTRIES && bytes < WINDOW_BYTES;
}

/* Appends need no retry timer: the answer to the next heartbeat shows a loss. */
static void replicate(Raft *r, int to, bool heartbeat)
{
    Progress *p = &r->progress[to];
    if (p->next <= r->log.base) {
        send_snapshot(r, to);
    } else if (p->state == STREAMING) {
        while (p->next <= r->log.last && window_is_open(r, p)) {
            send_append(r, to, BATCH_ENTRIES);
            heartbeat = false;
        }
        /* Followers answer their own clients, so they want to know at once. */
        heartbeat |= p->told_commit < MIN(r->commit, p->next - 1);
    } else if (!p->waiting) {
        send_append(r, to, BATCH_ENTRIES);
        p->waiting = true;
        heartbeat = false;
    }
    if (heartbeat)
        send_append(r, to, 0);
}

static void record_match(Raft *r, Progress *p, u64 index)
{
    if (index > r->log.last)
        return;
    p->match = MAX(p->match, index);
    if (p->match >= r->log.base && p->match + 1 >= p->next) {
        p->state = STREAMING;
        p->next = p->match + 1;
    }
}

static void on_append_reply(Raft *r, const Message *m)
{
    Progress *p = &r->progress[m->from];
    p->heard_at = r->now;
    p->round = MAX(p->round, m->tag);
    if (m->ok) {
        record_match(r, p, m->index);
        return;
    }
    bool outdated = m->index <= p->match || m->index >= p->next || p->state == SENDING_SNAPSHOT ||
                    (p->state == PROBING && m->index != p->next - 1);
    if (!outdated) {
        p->state = PROBING;
        p->waiting = false;
        p->next = MAX(p->match + 1, MIN(m->offset, m->index));
    }
}

static void on_snapshot_reply(Raft *r, const Message *m)
{
    Progress *p = &r->progress[m->from];
    p->heard_at = r->now;
    bool current = p->state == SENDING_SNAPSHOT && m->index == p->snapshot_index;
    if (m->ok)
        record_match(r, p, m->index);
    /* Ignoring an answer that shows no movement stops duplicates multiplying. */
    if (current && (m->ok || m->offset != p->snapshot_offset)) {
        p->snapshot_offset = m->offset;
        p->waiting = false;
    }
}

static void advance_commit(Raft *r)
{
    for (u64 index = r->log.synced; index > r->commit; index--) {
        unsigned holders = 0;
        FOR_EACH_PEER(r, id)
            holders |= r->progress[id].match >= index ? BIT(id) : 0;
        if (!is_quorum(r, holders))
            continue;
        if (storage_term_at(&r->log, index) == r->log.term || FAULTY(commit_earlier_term))
            r->commit = index;
        return;
    }
}

/* Reads */

static void queue_read(Raft *r, int from, u64 id)
{
    /* A new leader's commit index may trail its predecessor's, but its log cannot. */
    PendingRead read = {from, id, r->commit, r->round + 1};
    if (r->commit < r->term_start && !FAULTY(read_index_before_first_commit))
        read.index = r->term_start;
    r->reads = xrealloc(r->reads, (r->read_count + 1) * sizeof read);
    r->reads[r->read_count++] = read;
}

/* A read is safe once a majority has answered a heartbeat sent after it arrived. */
static void release_reads(Raft *r)
{
    size_t kept = 0;
    for (size_t i = 0; i < r->read_count; i++) {
        PendingRead read = r->reads[i];
        unsigned confirmed = 0;
        FOR_EACH_PEER(r, id)
            confirmed |= r->progress[id].round >= read.round ? BIT(id) : 0;
        Message reply = {.type = MSG_READ_REPLY, .index = read.index, .tag = read.id};
        if (!is_quorum(r, confirmed) && !FAULTY(read_without_quorum))
            r->reads[kept++] = read;
        else if (read.from == r->config.id)
            r->read_ready(r->owner, read.id, read.index);
        else
            send_now(r, read.from, reply);
    }
    r->read_count = kept;
}

/* Entry points */

void raft_start(Raft *r, const Config *config, u64 now)
{
    *r = (Raft){.config = *config, .now = now, .random = config->seed};
    storage_open(&r->log);
    r->commit = r->log.base;
    reset_election_timer(r);
    log_line("became follower at term %llu", r->log.term);
}

bool raft_propose(Raft *r, Slice data)
{
    if (r->role != LEADER)
        return send_now(r, r->leader, (Message){.type = MSG_PROPOSE, .body = data});
    storage_put(&r->log, r->log.last + 1, r->log.term, data);
    return true;
}

bool raft_read(Raft *r, u64 id)
{
    if (r->role != LEADER)
        return send_now(r, r->leader, (Message){.type = MSG_READ, .tag = id});
    queue_read(r, r->config.id, id);
    return true;
}

void raft_receive(Raft *r, Slice message)
{
    Message m = decode(message);
    if (m.body.bad || m.from > MAX_ID || !(r->config.peers & BIT(m.from)))
        return;

    /* These two speak of a term that has not begun, so they never raise ours. */
    if (m.type == MSG_PREVOTE) {
        on_prevote(r, &m);
        return;
    }
    if (m.type == MSG_PREVOTE_REPLY && m.ok) {
        on_prevote_grant(r, &m);
        return;
    }

    if (m.term > r->log.term)
        become_follower(r, m.term);
    if (m.term < r->log.term) {
        /* Not an ordinary reply, which the sender could take for an answer to
         * something that it sent in the current term. */
        if (m.type == MSG_APPEND || m.type == MSG_SNAPSHOT || m.type == MSG_VOTE)
            send_after_sync(r, m.from, r->log.term, (Message){.type = MSG_NEWER_TERM});
        return;
    }

    if (m.type == MSG_VOTE) {
        on_vote(r, &m);
    } else if (m.type == MSG_VOTE_REPLY) {
        on_vote_reply(r, &m);
    } else if (m.type == MSG_READ_REPLY) {
        r->read_ready(r->owner, m.tag, m.index);
    } else if (r->role == LEADER) {
        if (m.type == MSG_APPEND_REPLY)
            on_append_reply(r, &m);
        else if (m.type == MSG_SNAPSHOT_REPLY)
            on_snapshot_reply(r, &m);
        else if (m.type == MSG_PROPOSE)
            raft_propose(r, m.body);
        else if (m.type == MSG_READ)
            queue_read(r, m.from, m.tag);
    } else if (m.type == MSG_APPEND) {
        follow(r, m.from);
        on_append(r, &m);
    } else if (m.type == MSG_SNAPSHOT) {
        follow(r, m.from);
        on_snapshot(r, &m);
    }
}

void raft_tick(Raft *r)
{
    if (r->now < r->deadline)
        return;
    if (r->role != LEADER) {
        /* A candidate stays one meanwhile, so that slow votes still count. */
        r->prevotes = BIT(r->config.id);
        canvass(r, MSG_PREVOTE, r->log.term + 1);
        return;
    }
    /* A leader that can send but not hear would block elections for ever. */
    unsigned heard = 0;
    FOR_EACH_PEER(r, id)
        heard |= within(r, r->progress[id].heard_at, 2) ? BIT(id) : 0;
    if (!is_quorum(r, heard)) {
        log_line("lost contact with the majority");
        become_follower(r, r->log.term);
    }
}

void raft_flush(Raft *r)
{
    /* A leader sends before it syncs, so that all the disks work in parallel. */
    if (r->role == LEADER) {
        bool heartbeat = r->now >= r->deadline;
        if (heartbeat)
            r->deadline = r->now + MAX(1, r->config.election_ms / 4);
        if (r->read_count && r->reads[r->read_count - 1].round > r->round) {
            r->round++;
            heartbeat = true;
        }
        advance_commit(r);
        FOR_EACH_PEER(r, id)
            replicate(r, id, heartbeat);
        release_reads(r);
    }

    if (!storage_sync(&r->log)) {
        const char *reason = strerror(errno);
        if (!(r->role == LEADER && FAULTY(leader_survives_failed_write)))
            die("cannot write the log: %s", reason);
        log_line("cannot write the log: %s", reason);
        storage_drop_unsynced(&r->log);
        FOR_EACH_PEER(r, id)
            r->progress[id].next = MIN(r->progress[id].next, r->log.last + 1);
    }

    for (Slice held = view(&r->held); held.len;) {
        int to = take_int(&held, 1);
        peer_send(to, take_blob(&held));
    }
    buf_consume(&r->held, r->held.len);
}

bool raft_wants_snapshot(const Raft *r, u64 applied)
{
    u64 count = applied - r->log.base;
    /* Wait for a live follower that is catching up, or under steady load it
     * would find the entries after each snapshot already gone. */
    if (r->role == LEADER && count < SNAPSHOT_AT_LATEST) {
        FOR_EACH_PEER(r, id)
            if (r->progress[id].next <= applied && within(r, r->progress[id].heard_at, 1))
                return false;
    }
    return count >= SNAPSHOT_EVERY;
}
