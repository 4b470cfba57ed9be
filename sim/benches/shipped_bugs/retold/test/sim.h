/* A cluster in one process: the real service, Raft and storage code on a fake
 * clock, network and disk. Memory is not reclaimed, so fork for each run. */
#ifndef SIM_H
#define SIM_H

#include "../src/service.h"

#define T 100 /* the election timeout */
#define MAX_NODES 5

typedef struct {
    Buf cached;    /* what a reader sees */
    size_t synced; /* how much of it survives a power cut for certain */
} File;

typedef struct {
    Service service;
    bool up, paused;
    u64 wake;
    char last_words[128];      /* set if it exited by itself */
    File *names[4], *durable[4]; /* the directory, as cached and as on disk */
    int crash_in;              /* if positive, crash before this many more disk calls */
    int crash_at_create;       /* the same, counting only file creations */
    bool crash_cuts_power, fail_next_write;
} Node;

typedef struct {
    int node;
    bool done;
    Buf reply; /* NUL-terminated; empty if the node crashed first */
} Call;

typedef enum { PASS, DROP, HOLD } Verdict;

extern Node nodes[MAX_NODES + 1];
extern u64 now;
extern int max_delay;
extern bool verbose, torn_writes;
extern Verdict (*network)(int from, int to, MessageType type); /* asked at delivery */
extern void (*on_reply)(Call *call);

u64 random_below(u64 n);
void sim_init(int count, u64 seed, bool redirect);
void start(int id);
void crash(int id, bool cut_power);
void run(int ms);
Call *submit(int id, Op op, const char *key, const char *value);

#endif
