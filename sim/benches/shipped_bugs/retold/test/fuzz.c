/* Random faults against the simulated cluster. Clients append unique tokens and
 * read, so the final values fix the order that every reply must agree with.
 * Usage: fuzz [RUNS [FIRST_SEED [BUG]]]. A single run shows its logs. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../src/bugs.h"
#include "sim.h"

#define KEYS 3
#define CLIENTS 6
#define MAX_OPS 20000
#define TOKEN 7

typedef struct {
    Call *call;
    int key;
    char token[16]; /* empty for a read */
    size_t floor;   /* the longest value seen before it began */
} Record;

static const char *const keys[KEYS] = {"a", "b", "c"};
static Record history[MAX_OPS], *active[CLIENTS];
static size_t history_len, longest[KEYS];
static Verdict links[MAX_NODES + 1][MAX_NODES + 1];
static int count, loss_percent;
static u64 seed;

static void check(bool ok, const char *complaint)
{
    if (!ok) {
        printf("seed %llu at %llu: %s\n", seed, now, complaint);
        exit(1);
    }
}

static Verdict lossy(int from, int to, MessageType type)
{
    (void)type;
    Verdict verdict = links[from][to];
    return verdict == PASS && (int)random_below(100) < loss_percent ? DROP : verdict;
}

static size_t length_in(const char *reply)
{
    return reply[0] == '$' || reply[0] == ':' ? MAX(0, atol(reply + 1)) : 0;
}

static void drive_clients(void)
{
    for (int i = 0; i < CLIENTS; i++) {
        Record *r = active[i];
        if (r && r->call->done) {
            longest[r->key] = MAX(longest[r->key], length_in(r->call->reply.data));
            active[i] = NULL;
        }
        int id = 1 + random_below(count);
        if (active[i] || history_len == MAX_OPS || random_below(3) || !nodes[id].up)
            continue;
        r = active[i] = &history[history_len++];
        r->key = random_below(KEYS);
        r->floor = longest[r->key];
        if (random_below(4))
            snprintf(r->token, sizeof r->token, "<%05u>", (unsigned)history_len);
        r->call = r->token[0] ? submit(id, OP_APPEND, keys[r->key], r->token)
                              : submit(id, OP_GET, keys[r->key], NULL);
    }
}

static void heal(void)
{
    memset(links, 0, sizeof links);
    loss_percent = 0;
    max_delay = 2;
}

static void inject_fault(void)
{
    int id = 1 + random_below(count), other = 1 + random_below(count);
    for (int i = 1; i <= count; i++)
        if (nodes[i].up && nodes[i].service.raft.role == LEADER && !random_below(3))
            id = i;
    Node *n = &nodes[id];
    Verdict verdict = random_below(2) ? DROP : HOLD;
    n->crash_cuts_power = random_below(2);
    switch (random_below(14)) {
    case 0:
        crash(id, n->crash_cuts_power);
        break;
    case 1:
        n->crash_in = 1 + random_below(12);
        break;
    case 2:
        n->crash_at_create = 1 + random_below(2);
        break;
    case 3:
        n->fail_next_write = true;
        break;
    case 4:
        n->paused = n->up;
        break;
    case 5:
    case 6:
        for (int i = 1; i <= count; i++)
            links[id][i] = links[i][id] = verdict;
        break;
    case 7:
        links[id][other] = verdict;
        break;
    case 8:
        loss_percent = random_below(25);
        max_delay = 1 + random_below(random_below(2) ? 10 : T);
        break;
    case 9:
        for (int i = 1; i <= count; i++)
            if (random_below(2))
                crash(i, true);
        break;
    default:
        heal();
    }
}

static void check_exit(const Node *n)
{
    check(!n->last_words[0] || strstr(n->last_words, "Input/output error"), n->last_words);
}

static const char *must_serve(int id, Op op, const char *key, const char *value)
{
    for (u64 end = now + 40 * T; now < end;) {
        Call *call = submit(id, op, key, value);
        while (!call->done)
            run(1);
        check_exit(&nodes[id]);
        if (call->reply.data[0] && call->reply.data[0] != '-')
            return call->reply.data;
        if (sscanf(call->reply.data, "-MOVED 0 n%d", &id) == 1 && !nodes[id].up)
            id = call->node;
        run(1);
    }
    check(false, "unavailable with a connected majority");
    return NULL;
}

static void check_history(int key, const char *final)
{
    size_t length = length_in(final);
    const char *value = strchr(final, '\n') + 1;
    for (Record *r = history; r < history + history_len; r++) {
        if (r->key != key)
            continue;
        check(r->call->done, "a request was never answered");
        const char *reply = r->call->reply.data;
        size_t n = length_in(reply);
        if (reply[0] == '$') {
            check(n >= r->floor, "stale read");
            check(n <= length && !memcmp(strchr(reply, '\n') + 1, value, n), "impossible read");
        } else if (r->token[0]) {
            const char *at = strstr(value, r->token);
            check(!at || !strstr(at + 1, r->token), "duplicated write");
            check(!at || (size_t)(at - value) >= r->floor, "write ordered before it began");
            if (reply[0] == ':')
                check(at && (size_t)(at - value) + TOKEN == n, "lost or misplaced write");
            else if (reply[0] == '-' && !strstr(reply, "timeout"))
                check(!at, "a refused write took effect");
        }
    }
}

static void one_run(void)
{
    count = seed % 3 ? 3 : 5;
    network = lossy;
    torn_writes = true;
    sim_init(count, seed, seed % 7 == 0);
    int calm = 50 << random_below(4), downtime = 10 << random_below(6);
    if (seed % 5 == 0) { /* makes snapshots span several chunks */
        static char ballast[150000];
        memset(ballast, 'x', sizeof ballast - 1);
        must_serve(1, OP_SET, "ballast", ballast);
    }
    for (int ms = 0; ms < 150 * T; ms++) {
        if (!random_below(calm))
            inject_fault();
        for (int id = 1; id <= count; id++) {
            check_exit(&nodes[id]);
            if (random_below(downtime))
                continue;
            nodes[id].paused = false;
            if (!nodes[id].up) {
                nodes[id].crash_in = random_below(4) ? 0 : 1 + random_below(8);
                start(id);
            }
        }
        drive_clients();
        run(1);
    }

    /* A bare majority must be enough, and must hold everything. */
    heal();
    int first = random_below(count);
    for (int i = 0; i < count; i++) {
        int id = 1 + (first + i) % count;
        Node *n = &nodes[id];
        n->paused = n->fail_next_write = false;
        n->crash_in = n->crash_at_create = 0;
        if (i > count / 2)
            crash(id, true);
        else if (!n->up)
            start(id);
    }
    run(11 * T);
    for (int id = 1; id <= count; id++) {
        check_exit(&nodes[id]);
        if (!nodes[id].up)
            continue;
        must_serve(id, OP_SET, "probe", "x");
        for (int key = 0; key < KEYS; key++)
            check_history(key, must_serve(id, OP_GET, keys[key], NULL));
    }
    if (verbose)
        printf("%zu operations checked\n", history_len);
}

int main(int argc, char **argv)
{
    int runs = argc > 1 ? atoi(argv[1]) : 500, failures = 0;
    seed = argc > 2 ? atoi(argv[2]) : 1;
    active_bug = argc > 3 ? bug_by_name(argv[3]) : NO_BUG;
    verbose = runs == 1;
    for (int i = 0; i < runs; i++, seed++) {
        fflush(stdout);
        if (fork() == 0) {
            one_run();
            exit(0);
        }
        int status;
        wait(&status);
        if (WIFSIGNALED(status))
            printf("seed %llu: signal %d\n", seed, WTERMSIG(status));
        failures += status != 0;
    }
    printf("%d runs, %d failed\n", runs, failures);
    return failures > 0;
}
