/* The command line and the event loop. */
#define _GNU_SOURCE
#include <signal.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "bugs.h"
#include "env.h"
#include "net.h"

static _Noreturn void usage(void)
{
    die("usage: raftkv --id N --peers n2:7000,n3:7000 [--port 6379] [--peer-port 7000] "
        "[--election-ms 150] [--followers forward|redirect] [--bug NAME] [--trace-bug]");
}

static int number(const char *text, int max)
{
    long long value;
    if (!parse_int((Slice){text, strlen(text), false}, &value) || value < 1 || value > max)
        usage();
    return value;
}

static void parse_options(char **argv, Config *config, int *peer_port)
{
    for (const char *option; (option = *argv++);) {
        if (!strcmp(option, "--trace-bug")) {
            trace_bug = true;
            continue;
        }
        char *value = *argv++;
        if (!value) {
            usage();
        } else if (!strcmp(option, "--id")) {
            config->id = number(value, MAX_ID);
        } else if (!strcmp(option, "--peers")) {
            for (char *peer = strtok(value, ","); peer; peer = strtok(NULL, ","))
                peers_add(config, peer);
        } else if (!strcmp(option, "--port")) {
            config->client_port = number(value, 65535);
        } else if (!strcmp(option, "--peer-port")) {
            *peer_port = number(value, 65535);
        } else if (!strcmp(option, "--election-ms")) {
            config->election_ms = number(value, 3600000);
        } else if (!strcmp(option, "--followers")) {
            config->redirect = !strcmp(value, "redirect");
            if (!config->redirect && strcmp(value, "forward"))
                usage();
        } else if (!strcmp(option, "--bug")) {
            if (!(active_bug = bug_by_name(value)))
                die("no bug is named %s", value);
        } else {
            usage();
        }
    }
    if (!config->id || !config->peers || (config->peers & 1u << config->id))
        usage();
}

/* Stopping at any instant is safe, so there is nothing to tidy up. */
static void stop(int signal_number)
{
    (void)signal_number;
    _exit(0);
}

int main(int argc, char **argv)
{
    signal(SIGTERM, stop);
    signal(SIGINT, stop);
    signal(SIGHUP, SIG_IGN);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);

    Config config = {.election_ms = 150, .client_port = 6379};
    int peer_port = 7000;
    parse_options(argv + (argc > 0), &config, &peer_port);
    if (getrandom(&config.seed, sizeof config.seed, GRND_NONBLOCK) < 0)
        config.seed = clock_ms();
    config.seed += config.id * 0x9e3779b97f4a7c15ull;

    /* Bind first: a second copy of this member then fails before it touches a file. */
    conn_listen(peer_port, PEER_LISTENER);
    conn_listen(config.client_port, CLIENT_LISTENER);
    log_line("n%d listening on port %d, peer port %d", config.id, config.client_port, peer_port);

    static Service service;
    service_start(&service, &config, clock_ms());
    for (;;) {
        /* Messages come before timers, so that a stall here is not taken for
         * silence elsewhere. */
        service.raft.now = clock_ms();
        peers_receive(&service.raft);
        u64 peers_due = peers_maintain(&service.raft);
        clients_dispatch(&service);
        u64 service_due = service_step(&service);
        conn_wait(clients_flush() ? 0 : MIN(peers_due, service_due));
    }
}
