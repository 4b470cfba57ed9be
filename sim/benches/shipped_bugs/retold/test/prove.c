/* One script per bug, run with the bug and without. A script only injects faults
 * and acts as a client; it returns the harm that the client saw, or NULL. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../src/bugs.h"
#include "sim.h"

#define RAFT(id) (nodes[id].service.raft)
#define UNTIL(condition) for (int left = 20 * T; left && !(condition); left--) run(1)
#define REQUIRE(condition) ((condition) ? (void)0 : derailed(__LINE__))

enum { A = 1, B, C };

static Verdict links[4][4];
static Verdict by_type[4][4][MSG_NEWER_TERM + 1];
static int favourite; /* if set, everyone else's pre-votes are lost */

static void derailed(int line)
{
    printf("the script went off course at line %d\n", line);
    exit(2);
}

static Verdict scripted(int from, int to, MessageType type)
{
    if (type == MSG_PREVOTE && favourite && from != favourite)
        return DROP;
    return by_type[from][to][type] ? by_type[from][to][type] : links[from][to];
}

static void set_link(int a, int b, Verdict verdict)
{
    links[a][b] = links[b][a] = verdict;
}

static void isolate(int id)
{
    for (int other = A; other <= C; other++)
        set_link(id, other, DROP);
}

static void heal(void)
{
    memset(links, 0, sizeof links);
    memset(by_type, 0, sizeof by_type);
}

static bool leads(int id)
{
    return nodes[id].up && RAFT(id).role == LEADER;
}

/* Stops in the millisecond of the victory, before any append has arrived. */
static bool try_elect(int id)
{
    favourite = id;
    UNTIL(leads(id));
    return leads(id);
}

#define ELECT(id) REQUIRE(try_elect(id))

static const char *await(Call *call)
{
    UNTIL(call->done);
    return call->done ? call->reply.data : "";
}

static bool set(int id, const char *key, const char *value)
{
    return !strcmp(await(submit(id, OP_SET, key, value)), "+OK\r\n");
}

/* Whether the read succeeded with something other than `value` (NULL: absent). */
static bool differs(const char *reply, const char *value)
{
    char expected[64] = "$-1\r\n";
    if (value)
        snprintf(expected, sizeof expected, "$%zu\r\n%s\r\n", strlen(value), value);
    return reply[0] == '$' && strcmp(reply, expected);
}

static bool misreads(int id, const char *key, const char *value)
{
    const char *reply = await(submit(id, OP_GET, key, NULL));
    REQUIRE(reply[0] == '$');
    return differs(reply, value);
}

static bool replicas_differ(int a, int b, const char *key)
{
    const char *x = await(submit(a, OP_GET, key, NULL)), *y = await(submit(b, OP_GET, key, NULL));
    return x[0] == '$' && y[0] == '$' && strcmp(x, y);
}

/* Writes until `id` has just compacted its whole log. */
static void fill_to_snapshot(int id)
{
    for (u64 base = RAFT(id).log.base; RAFT(id).log.base == base;)
        REQUIRE(set(id, "filler", "x"));
}

static bool unavailable(int a, int b)
{
    favourite = 0;
    for (u64 end = now + 100 * T; now < end; run(1))
        if (set(a, "probe", "x") || set(b, "probe", "x"))
            return false;
    return true;
}

/* Every script starts with A leading and x=old on all three. */

static const char *commit_earlier_term(void)
{
    /* Figure 8 of the Raft paper. */
    isolate(A);
    Call *write = submit(A, OP_SET, "x", "new");
    ELECT(C);
    isolate(C);
    submit(C, OP_SET, "y", "new");
    UNTIL(!leads(A) && !leads(C));
    set_link(A, B, PASS);
    ELECT(A);
    REQUIRE(await(write)[0] == '+');
    crash(A, false);
    run(5);
    crash(B, false); /* or B would recall the commit, and exit when C overwrites it */
    start(B);
    heal();
    if (!try_elect(C))
        ELECT(B);
    REQUIRE(set(C, "z", "new"));
    return misreads(C, "x", "new") ? "an acknowledged write is lost" : NULL;
}

static const char *commit_past_match(void)
{
    isolate(A);
    Call *write = submit(A, OP_SET, "x", "new");
    ELECT(B);
    run(10);
    heal();
    bool acknowledged = await(write)[0] == '+';
    return acknowledged && misreads(B, "x", "new") ? "an acknowledged write is lost" : NULL;
}

static const char *compacted_log_term_zero(void)
{
    isolate(C);
    REQUIRE(set(A, "x", "new"));
    fill_to_snapshot(A);
    run(10);
    crash(A, false);
    heal();
    if (!try_elect(C))
        ELECT(B);
    return misreads(C, "x", "new") ? "an acknowledged write is lost" : NULL;
}

static const char *leader_survives_failed_write(void)
{
    nodes[A].fail_next_write = true;
    submit(A, OP_SET, "x", "failed");
    run(5);
    if (!nodes[A].up)
        start(A);
    ELECT(leads(A) ? A : B);
    REQUIRE(set(A, "x", "new"));
    return misreads(C, "x", "new") ? "a follower serves another value than was acknowledged" : NULL;
}

static void crash_during_install(void)
{
    isolate(C);
    run(2 * T);
    fill_to_snapshot(A);
    nodes[C].crash_at_create = 2;
    heal();
    UNTIL(!nodes[C].up);
    REQUIRE(!nodes[C].up);
    start(C);
}

static const char *log_reset_before_snapshot(void)
{
    crash_during_install();
    if (!nodes[C].up)
        start(C);
    return nodes[C].up && !misreads(C, "x", "old") ? NULL : "a member can never start again";
}

static const char *old_log_follows_snapshot(void)
{
    crash_during_install();
    run(T);
    REQUIRE(set(A, "x", "new"));
    REQUIRE(set(A, "y", "new"));
    return misreads(C, "x", "new") ? "a follower lacks an acknowledged write" : NULL;
}

static const char *origin_skips_abandoned_write(void)
{
    isolate(A);
    REQUIRE(strstr(await(submit(A, OP_SET, "x", "new")), "timeout"));
    heal();
    ELECT(A);
    return replicas_differ(A, B, "x") ? "two members serve different values" : NULL;
}

static const char *prevote_hides_terms(void)
{
    isolate(C);
    for (int i = 0; i < 2; i++) {
        crash(A, false);
        start(A);
        ELECT(A);
        run(10);
    }
    crash(A, false);
    heal();
    return unavailable(B, C) ? "a connected majority never elects a leader" : NULL;
}

static const char *read_index_before_first_commit(void)
{
    isolate(C);
    REQUIRE(set(A, "x", "new"));
    crash(A, false);
    links[A][B] = DROP;
    set_link(B, C, PASS);
    Call *read = submit(B, OP_GET, "x", NULL);
    ELECT(B);
    REQUIRE(await(read)[0] == '$');
    return differs(read->reply.data, "new") ? "a stale read" : NULL;
}

static const char *read_without_quorum(void)
{
    isolate(A);
    ELECT(B);
    REQUIRE(set(B, "x", "new"));
    return differs(await(submit(A, OP_GET, "x", NULL)), "new") ? "a stale read" : NULL;
}

static const char *retry_after_snapshot(void)
{
    links[A][C] = links[B][C] = DROP;
    Call *increment = submit(C, OP_INCR, "n", NULL);
    run(10);
    crash(A, false);
    start(A);
    ELECT(B);
    fill_to_snapshot(B);
    REQUIRE(!increment->done);
    heal();
    await(increment);
    return misreads(B, "n", "1") ? "one INCR counts twice" : NULL;
}

static const char *snapshot_keeps_conflict(void)
{
    while (RAFT(A).log.last < 97)
        REQUIRE(set(A, "filler", "x"));
    run(10);
    isolate(A);
    for (int i = 0; i < 4; i++)
        submit(A, OP_SET, "x", "never");
    ELECT(B);
    run(2 * T);
    fill_to_snapshot(B);
    heal();
    run(5 * T);
    crash(C, false);
    return unavailable(A, B) ? "a connected majority never commits" : NULL;
}

static const char *snapshot_merges_state(void)
{
    isolate(C);
    REQUIRE(await(submit(A, OP_DEL, "x", NULL))[0] == ':');
    fill_to_snapshot(A);
    heal();
    return misreads(C, "x", NULL) ? "a deleted key is still served" : NULL;
}

static const char *snapshot_never_resent(void)
{
    isolate(C);
    run(2 * T);
    fill_to_snapshot(A);
    nodes[C].crash_at_create = 1;
    heal();
    UNTIL(!nodes[C].up);
    start(C);
    run(5 * T);
    crash(B, false);
    return unavailable(A, C) ? "a connected majority never commits" : NULL;
}

/* Leaves A and B, which cannot reach each other, standing in the same term. A
 * has just won with C's vote, and B's request to C is still on its way. */
static void contested_election(void)
{
    crash(A, false);
    start(A);
    set_link(A, B, DROP);
    by_type[A][C][MSG_VOTE] = by_type[B][C][MSG_VOTE] = HOLD;
    favourite = A;
    UNTIL(RAFT(A).role == CANDIDATE);
    favourite = B;
    UNTIL(RAFT(B).role == CANDIDATE);
    favourite = -1;
    by_type[A][C][MSG_VOTE] = PASS;
    UNTIL(leads(A));
    REQUIRE(leads(A) && RAFT(B).role == CANDIDATE && RAFT(A).log.term == RAFT(B).log.term);
}

static const char *write_through_both(void)
{
    by_type[B][C][MSG_VOTE] = PASS;
    run(3);
    by_type[A][C][MSG_APPEND] = PASS;
    REQUIRE(set(A, "x", "new"));
    return differs(await(submit(B, OP_GET, "x", NULL)), "new") ? "two leaders, a stale read" : NULL;
}

static const char *vote_cleared_by_leader(void)
{
    /* C lags, so it refuses A's first append and its log stays no newer than B's. */
    links[A][C] = DROP;
    REQUIRE(set(A, "filler", "x"));
    run(10);
    heal();
    contested_election();
    run(1);
    by_type[A][C][MSG_APPEND] = HOLD;
    return write_through_both();
}

static const char *vote_not_synced(void)
{
    contested_election();
    by_type[A][C][MSG_APPEND] = HOLD;
    crash(C, true);
    start(C);
    return write_through_both();
}

typedef const char *Script(void);

/* Returns false if the script itself failed. */
static bool play(Script *script, Bug bug, char *harm)
{
    harm[0] = '\0';
    fflush(stdout);
    if (fork() == 0) {
        active_bug = bug;
        network = scripted;
        sim_init(3, 1, false);
        ELECT(A);
        REQUIRE(set(A, "x", "old"));
        run(T / 2);
        const char *result = script();
        strcpy(harm, result ? result : "");
        exit(0);
    }
    int status;
    return wait(&status) > 0 && status == 0;
}

/* With a bug's name as the argument, runs that script alone and shows the logs. */
int main(int argc, char **argv)
{
#define CASE(name) {#name, name},
    static const struct {
        const char *name;
        Script *script;
    } cases[] = {BUG_LIST(CASE)};
    char *with = mmap(NULL, 256, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    char *without = with + 128;
    verbose = trace_bug = argc > 1;
    int failures = 0;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        if (argc > 1 && strcmp(argv[1], cases[i].name))
            continue;
        bool ok = play(cases[i].script, bug_by_name(cases[i].name), with);
        ok &= play(cases[i].script, NO_BUG, without) && with[0] && !without[0];
        printf("%-4s %-30s with: %s; without: %s\n", ok ? "ok" : "FAIL", cases[i].name,
               with[0] ? with : "no harm", without[0] ? without : "no harm");
        failures += !ok;
    }
    return failures > 0;
}
