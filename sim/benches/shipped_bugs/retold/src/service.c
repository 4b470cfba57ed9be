/* A write's log entry names the request that it came from, and the member that
 * took the request answers when it applies the entry. A read asks the leader
 * for an index and is served locally once that index is applied. */
#include "service.h"

#include <stdlib.h>
#include <string.h>

#include "bugs.h"
#include "env.h"

#define PATIENCE 10  /* election timeouts before a request is given up */
#define ID_BYTES 9   /* member id and request id, in front of the command */
#define BOOT_SHIFT 40

typedef struct Request {
    struct Request *next;
    enum { UNSENT, SENT, READ_GRANTED, ANSWERED } state;
    bool is_read;
    u64 id, client, deadline;
    u64 term, sent_at; /* of the latest attempt */
    u64 read_index;
    Buf entry;
} Request;

static void answer(Request *q, Slice reply)
{
    client_reply(q->client, reply);
    q->state = ANSWERED;
}

static void fail(Request *q, const char *reply)
{
    answer(q, (Slice){reply, strlen(reply), false});
}

static Request *find_sent(Service *s, u64 id)
{
    Request *q = s->requests;
    while (q && !(q->id == id && q->state == SENT))
        q = q->next;
    return q;
}

static void read_ready(void *owner, u64 id, u64 index)
{
    Request *q = find_sent(owner, id);
    if (q) {
        q->state = READ_GRANTED;
        q->read_index = index;
    }
}

static void route(Service *s, Request *q)
{
    Raft *r = &s->raft;
    /* Unlike a write, a read can safely be repeated. */
    if (q->is_read && (q->term != r->log.term ||
                       (q->state == SENT && r->now - q->sent_at >= r->config.election_ms)))
        q->state = UNSENT;
    if (q->state != UNSENT || !r->leader)
        return;

    if (r->config.redirect && r->role != LEADER) {
        Buf reply = {0};
        buf_printf(&reply, "-MOVED 0 n%d:%d\r\n", r->leader, r->config.client_port);
        answer(q, view(&reply));
        buf_free(&reply);
    } else if (q->is_read ? raft_read(r, q->id) : raft_propose(r, view(&q->entry))) {
        q->state = SENT;
        q->term = r->log.term;
        q->sent_at = r->now;
    }
}

static void restore_snapshot(Service *s)
{
    const Storage *log = &s->raft.log;
    kv_restore(&s->kv, storage_image(log));
    s->applied = log->base;
    s->applied_term = log->snapshot_term;
    /* There is no telling whether the snapshot contains these writes. */
    for (Request *q = s->requests; q; q = q->next) {
        if (q->is_read || q->state != SENT || q->term > s->applied_term)
            continue;
        if (!(q->term < s->applied_term && FAULTY(retry_after_snapshot)))
            fail(q, "-ERR timeout: overtaken by a snapshot, outcome unknown\r\n");
    }
}

static void apply_next(Service *s)
{
    const Entry *e = storage_entry(&s->raft.log, ++s->applied);
    s->applied_term = e->term;
    if (e->data.len == 0)
        return;
    Slice command = view(&e->data);
    int origin = take_int(&command, 1);
    u64 id = take_int(&command, 8);
    bool ours = origin == s->raft.config.id && id >> BOOT_SHIFT == s->raft.log.boot;
    Request *q = ours ? find_sent(s, id) : NULL;
    if (ours && !q && FAULTY(origin_skips_abandoned_write))
        return;

    Buf reply = {0};
    kv_execute(&s->kv, command, &reply);
    if (q)
        answer(q, view(&reply));
    buf_free(&reply);
}

/* Returns the time at which the request next needs attention. */
static u64 settle(Service *s, Request *q)
{
    u64 now = s->raft.now;
    if (q->state == READ_GRANTED && q->read_index <= s->applied) {
        Slice command = view(&q->entry);
        take(&command, ID_BYTES);
        Buf reply = {0};
        kv_execute(&s->kv, command, &reply);
        answer(q, view(&reply));
        buf_free(&reply);
    } else if (q->state == SENT && q->term < s->applied_term) {
        /* Terms never fall along the log, so that attempt can no longer commit. */
        q->state = UNSENT;
        return now;
    } else if (q->state == UNSENT && now >= q->deadline) {
        fail(q, "-CLUSTERDOWN no leader\r\n");
    } else if (q->state != ANSWERED && now >= q->deadline) {
        fail(q, "-ERR timeout: outcome unknown\r\n");
    }
    return q->deadline;
}

void service_start(Service *s, const Config *config, u64 now)
{
    *s = (Service){0};
    raft_start(&s->raft, config, now);
    s->raft.read_ready = read_ready;
    s->raft.owner = s;
    /* Entries and replies meant for an earlier process must match no request. */
    s->last_id = s->raft.log.boot << BOOT_SHIFT;
}

void service_submit(Service *s, u64 client, Slice command)
{
    Request *q = xrealloc(NULL, sizeof *q);
    *q = (Request){.id = ++s->last_id, .client = client, .is_read = command.data[0] == OP_GET};
    q->deadline = s->raft.now + PATIENCE * s->raft.config.election_ms;
    buf_int(&q->entry, s->raft.config.id, 1);
    buf_int(&q->entry, q->id, 8);
    buf_add(&q->entry, command.data, command.len);
    Request **link = &s->requests;
    while (*link)
        link = &(*link)->next;
    *link = q;
}

u64 service_step(Service *s)
{
    Raft *r = &s->raft;
    raft_tick(r);
    /* Before routing, so that only writes sent earlier are put in doubt. */
    if (s->applied < r->log.base)
        restore_snapshot(s);
    for (Request *q = s->requests; q; q = q->next)
        route(s, q);
    raft_flush(r);
    while (s->applied < r->commit)
        apply_next(s);

    u64 wake = r->deadline;
    for (Request **link = &s->requests, *q; (q = *link);) {
        u64 due = settle(s, q);
        if (q->state == ANSWERED) {
            *link = q->next;
            buf_free(&q->entry);
            free(q);
        } else {
            wake = MIN(wake, due);
            link = &q->next;
        }
    }

    if (raft_wants_snapshot(r, s->applied)) {
        Buf image = {0};
        kv_save(&s->kv, &image);
        storage_compact(&r->log, s->applied, view(&image));
        buf_free(&image);
        log_line("took snapshot at index %llu", s->applied);
    }
    return wake;
}
