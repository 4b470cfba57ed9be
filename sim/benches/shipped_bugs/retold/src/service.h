/* Takes client commands through Raft and the state machine. Each command gets
 * exactly one client_reply, from within service_step. */
#ifndef SERVICE_H
#define SERVICE_H

#include "kv.h"
#include "raft.h"

typedef struct {
    Raft raft;
    Kv kv;
    u64 applied, applied_term;
    u64 last_id;
    struct Request *requests; /* oldest first */
} Service;

void service_start(Service *s, const Config *config, u64 now);
void service_submit(Service *s, u64 client, Slice command);
u64 service_step(Service *s); /* returns the time by which to call it again */

#endif
