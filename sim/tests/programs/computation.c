// A server that computes in the way that its argument names, and its client.
#define _GNU_SOURCE
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

// Each iteration waits for a multiplication and an addition, so all take 160 ms even at 5 GHz.
#define ITERATIONS 200000000L
#define PIECES 4000

static sem_t has_work, is_done;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static volatile unsigned long result;
static volatile int has_finished;

static long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

__attribute__((noinline, noclone)) static void crunch(long iterations) {
    unsigned long state = result;
    for (long i = 0; i < iterations; i++) state = state * 6364136223846793005UL + 1;
    result = state;
}

static void *work(void *name) {
    pthread_setname_np(pthread_self(), name);
    for (int job = 0; job <= 30; job++) {
        sem_wait(&has_work);
        if (job == 30) crunch(ITERATIONS);
        sem_post(&is_done);
    }
    return NULL;
}

static void *crunch_half(void *unused) {
    crunch(ITERATIONS / 2);
    return unused;
}

// Computes, and then reads a clock under the lock, as Python does with the GIL after a call into C.
static void *crunch_then_lock(void *unused) {
    crunch(ITERATIONS);
    pthread_mutex_lock(&lock);
    now_ms();
    pthread_mutex_unlock(&lock);
    usleep(1);
    has_finished = 1;
    return unused;
}

// The turn ends without a syscall, because the thread seems to poll the time stamp counter.
static void *crunch_then_poll(void *unused) {
    crunch(ITERATIONS);
    for (int i = 0; i < 200; i++) __builtin_ia32_rdtsc();
    usleep(1);
    has_finished = 1;
    return unused;
}

static void *set_flag_soon(void *unused) {
    usleep(1000);
    has_finished = 1;
    return unused;
}

static void *crunch_briefly(void *unused) {
    crunch(ITERATIONS / PIECES);
    return unused;
}

static void send_heartbeats_during(void *(*job)(void *)) {
    pthread_t thread;
    long gap = 0;
    pthread_create(&thread, NULL, job, NULL);
    for (long last = now_ms(); !has_finished; last = now_ms()) {
        usleep(5000);
        pthread_mutex_lock(&lock);
        pthread_mutex_unlock(&lock);
        if (now_ms() - last > gap) gap = now_ms() - last;
    }
    printf("longest gap %ld\n", gap);
}

static void handle_request(char *mode) {
    pthread_t threads[2];
    if (!strcmp(mode, "burst")) {
        crunch(ITERATIONS);
    } else if (!strcmp(mode, "pieces")) {
        int file = open("snapshot", O_WRONLY | O_CREAT, 0600);
        for (int piece = 0; piece < PIECES; piece++) {
            crunch(ITERATIONS / PIECES);
            if (write(file, "x", 1) != 1) exit(1);
        }
    } else if (!strcmp(mode, "until_deadline")) {
        // The clock is rounded down, so the last millisecond must be over.
        for (long end = now_ms() + 200; now_ms() <= end;) crunch(ITERATIONS / 1000);
    } else if (!strcmp(mode, "lock_afterwards")) {
        send_heartbeats_during(crunch_then_lock);
    } else if (!strcmp(mode, "poll_afterwards")) {
        send_heartbeats_during(crunch_then_poll);
    } else if (!strcmp(mode, "spin_afterwards")) {
        pthread_create(&threads[0], NULL, set_flag_soon, NULL);
        crunch(ITERATIONS);
        while (!has_finished) {}
    } else if (!strcmp(mode, "short_threads")) {
        for (int piece = 0; piece < PIECES / 4; piece++) {
            pthread_create(&threads[0], NULL, crunch_briefly, NULL);
            pthread_join(threads[0], NULL);
        }
    } else if (!strcmp(mode, "two_threads")) {
        for (int i = 0; i < 2; i++) pthread_create(&threads[i], NULL, crunch_half, NULL);
        for (int i = 0; i < 2; i++) pthread_join(threads[i], NULL);
    } else if (!strcmp(mode, "worker") || !strcmp(mode, "compiler")) {
        pthread_create(&threads[0], NULL, work, *mode == 'w' ? "worker" : "C2 CompilerThre");
        for (int job = 0; job <= 30; job++) {
            usleep(100);
            sem_post(&has_work);
            sem_wait(&is_done);
        }
    }
}

int main(int argc, char **argv) {
    struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE}, *address;
    int is_client = argc > 1 && !strcmp(argv[1], "client"), on = 1;
    int is_udp = argc > 1 && !strcmp(argv[argc - 1], "udp");
    int fd = socket(AF_INET, is_udp ? SOCK_DGRAM : SOCK_STREAM, 0);
    char byte = 0;
    setlinebuf(stdout);
    if (argc < 2 || getaddrinfo(is_client ? "n1" : NULL, "7000", &hints, &address)) return 2;
    if (is_client) {
        if (connect(fd, address->ai_addr, address->ai_addrlen)) return 1;
        long start = now_ms();
        if (write(fd, &byte, 1) != 1 || read(fd, &byte, 1) != 1) return 1;
        printf("client waited %ld\n", now_ms() - start);
        return 0;
    }
    if (!strcmp(argv[1], "startup")) crunch(ITERATIONS);
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    if (bind(fd, address->ai_addr, address->ai_addrlen)) return 1;
    while (is_udp) {
        struct sockaddr peer;
        socklen_t length = sizeof peer;
        if (recvfrom(fd, &byte, 1, 0, &peer, &length) != 1) return 1;
        crunch(ITERATIONS);
        sendto(fd, &byte, 1, 0, &peer, length);
    }
    if (listen(fd, 8)) return 1;
    sem_init(&has_work, 0, 0);
    sem_init(&is_done, 0, 0);
    for (;;) {
        int connection = accept(fd, NULL, NULL);
        if (read(connection, &byte, 1) != 1) continue;
        long start = now_ms();
        handle_request(argv[1]);
        printf("server took %ld\n", now_ms() - start);
        if (write(connection, &byte, 1) != 1) return 1;
    }
}
