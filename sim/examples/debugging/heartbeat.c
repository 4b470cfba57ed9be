// A failure detector for two hosts, with a use-after-free that only a network partition provokes.
// sim/docs/debugging.md finds it.
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PORT = 7000, INTERVAL_US = 100000, MISSED_MAX = 5 };

struct heartbeat { int has_lost_peer; };
struct history { int partitions; };
struct peer { struct history *history; long heartbeats; int missed; };

static struct history history;
static struct peer *live, *lost;

static void expire(struct peer *peer) {
    fprintf(stderr, "peer lost after %ld heartbeats\n", peer->heartbeats);
    lost = peer;
    live = NULL;
    free(peer);
}

static void on_heartbeat(const struct heartbeat *beat) {
    // A peer that was down or paused has not lost us. If both sides have, it was a partition.
    if (lost && beat->has_lost_peer)
        lost->history->partitions++;
    if (!live) {
        fprintf(stderr, "peer joined\n");
        live = calloc(1, sizeof *live);
        live->history = &history;
        lost = NULL;
    }
    live->heartbeats++;
    live->missed = 0;
}

int main(int argc, char **argv) {
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_DGRAM}, *peer;
    if (argc != 2 || getaddrinfo(argv[1], NULL, &hints, &peer) != 0) {
        fprintf(stderr, "usage: heartbeat PEER\n");
        return 2;
    }
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    ((struct sockaddr_in *)peer->ai_addr)->sin_port = own.sin_port;
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    if (bind(fd, (struct sockaddr *)&own, sizeof own) != 0) {
        perror("bind");
        return 1;
    }
    for (;;) {
        struct heartbeat beat = {.has_lost_peer = lost != NULL};
        sendto(fd, &beat, sizeof beat, 0, peer->ai_addr, peer->ai_addrlen);
        usleep(INTERVAL_US);
        while (recv(fd, &beat, sizeof beat, MSG_DONTWAIT) == sizeof beat)
            on_heartbeat(&beat);
        if (live && ++live->missed > MISSED_MAX)
            expire(live);
    }
}
