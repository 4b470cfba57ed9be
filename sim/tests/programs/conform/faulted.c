// Prints what a program sees under faults that the real machine cannot inject. See `faulted_host.rs`.
// The faults begin 2 s after the program starts.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

enum { PAGE = 4096 };

static long now_ns(clockid_t clock) {
    struct timespec t;
    clock_gettime(clock, &t);
    return t.tv_sec * 1000000000L + t.tv_nsec;
}

static const char *result(long value) { return value < 0 ? strerrorname_np(errno) : "ok"; }

// Waits for 6 s in one of several ways, and prints how long the host was awake meanwhile.
static void wait_in_child(const char *call, clockid_t clock, int flags) {
    if (fork()) return;
    long began = now_ns(CLOCK_MONOTONIC), count;
    struct itimerspec at = {0};
    if (flags & TIMER_ABSTIME) clock_gettime(clock, &at.it_value);
    at.it_value.tv_sec += 6;
    if (strstr(call, "sleep")) {
        clock_nanosleep(clock, flags, &at.it_value, NULL);
    } else if (strstr(call, "futex")) {
        sem_t never;
        sem_init(&never, 0, 0);
        sem_clockwait(&never, clock, &at.it_value);
    } else if (strstr(call, "timerfd")) {
        int fd = timerfd_create(clock, 0);
        timerfd_settime(fd, flags, &at, NULL);
        read(fd, &count, sizeof count);
    } else {
        timer_t timer;
        sigset_t all;
        sigfillset(&all);
        sigprocmask(SIG_BLOCK, &all, NULL);
        timer_create(clock, NULL, &timer);
        timer_settime(timer, flags, &at, NULL);
        sigwaitinfo(&all, NULL);
    }
    printf("%s %.0f s\n", call, (now_ns(CLOCK_MONOTONIC) - began) / 1e9);
    exit(0);
}

static void deadlines(void) {
    wait_in_child("wall sleep", CLOCK_REALTIME, TIMER_ABSTIME);
    wait_in_child("wall futex", CLOCK_REALTIME, TIMER_ABSTIME);
    wait_in_child("wall timerfd", CLOCK_REALTIME, TIMER_ABSTIME);
    wait_in_child("wall timer", CLOCK_REALTIME, TIMER_ABSTIME);
    wait_in_child("cancelled timerfd", CLOCK_REALTIME, TIMER_ABSTIME | TFD_TIMER_CANCEL_ON_SET);
    wait_in_child("relative sleep", CLOCK_REALTIME, 0);
    wait_in_child("monotonic futex", CLOCK_MONOTONIC, TIMER_ABSTIME);
    wait_in_child("boottime timerfd", CLOCK_BOOTTIME, 0);
}

static void clock_reads(void) {
    int rounds = 1, is_early = 0;
    for (;; rounds++) {
        long began = now_ns(CLOCK_MONOTONIC);
        if (now_ns(CLOCK_MONOTONIC) - began > 1000) break;
    }
    for (int reads = 1; reads < 500; reads++) {
        long last = 0;
        for (int i = 0; i < reads; i++) {
            long now = now_ns(CLOCK_MONOTONIC);
            is_early |= now <= last;
            last = now;
        }
        poll(NULL, 0, 1);
        is_early |= now_ns(CLOCK_MONOTONIC) - last < 1000000;
    }
    // About as many reads as AWS-LC makes for its first random number.
    long began = now_ns(CLOCK_MONOTONIC), repeats = 0;
    for (uint64_t i = 0, last = 0, last_step = 0; i < 70000; i++) {
        uint64_t now;
        // The store gives the site the bytes that it has in AWS-LC.
        __asm__ volatile("rdtsc; mov %%rax, %0" : "=m"(now) : : "rax", "rdx");
        repeats += now - last == last_step;
        last_step = now - last;
        last = now;
    }
    int is_quick = now_ns(CLOCK_MONOTONIC) - began < 50000000;
    printf("calibrates %d, early %d, jitters %d, quick %d\n", rounds <= 11, is_early, repeats < 14000, is_quick);
}

// Doubles its work until that takes 50 ms, as the calibration of a password hash does.
static void long_calibration(void) {
    for (long work = 1;; work *= 2) {
        long began = now_ns(CLOCK_MONOTONIC);
        for (volatile long i = 0; i < work; i++) {}
        if (now_ns(CLOCK_MONOTONIC) - began > 50000000) break;
    }
    puts("calibrated");
}

static sigjmp_buf after_sigbus;
static void *volatile fault_address;

static void on_sigbus(int signal, siginfo_t *info, void *context) {
    fault_address = info->si_addr;
    siglongjmp(after_sigbus, 1);
}

static const char *store(volatile char *address) {
    if (sigsetjmp(after_sigbus, 1)) return fault_address == address ? "SIGBUS" : "misplaced";
    *address = 1;
    return "ok";
}

// The disk has two free pages from 2 s to 4 s.
static void full_disk(void) {
    sigaction(SIGBUS, &(struct sigaction){.sa_sigaction = on_sigbus, .sa_flags = SA_SIGINFO}, NULL);
    int fd = open("sparse", O_RDWR | O_CREAT, 0600), zero = open("/dev/zero", O_RDONLY), failures = 0;
    ftruncate(fd, 8 * PAGE);
    volatile char *map = mmap(NULL, 8 * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    map[0] = 0;
    sleep(3);
    printf("store with space %s\n", store(map + PAGE));
    printf("read with space %s\n", result(read(zero, (char *)map + 2 * PAGE, 1)));
    printf("load %d\n", map[3 * PAGE]);
    printf("store to a hole %s\n", store(map + 3 * PAGE + 5));
    mprotect((char *)map, 8 * PAGE, PROT_READ | PROT_WRITE);
    printf("store after mprotect %s\n", store(map + 5 * PAGE));
    printf("read to a hole %s\n", result(read(zero, (char *)map + 4 * PAGE, 1)));
    printf("store to a zeroed page %s\n", store(map));
    printf("mkdir %s\n", result(mkdir("directory", 0700)));
    for (char name[2] = "a"; *name <= 'z'; ++*name) failures += creat(name, 0600) < 0;
    printf("some creates fail %d\n", failures > 0 && failures < 26);
    sleep(2);
    printf("store afterwards %s\n", store(map + 3 * PAGE));
}

// Whether the device has a file's first byte.
static int is_on_device(const char *path) {
    static char sector[PAGE] __attribute__((aligned(PAGE)));
    return read(open(path, O_RDONLY | O_DIRECT), sector, PAGE) > 0 && *sector == 1;
}

// Syncs fail from 2 s to 62 s.
static void sync_errors(void) {
    int directory = open(".", O_RDONLY), fd = open("mapped", O_RDWR | O_CREAT, 0600);
    ftruncate(fd, PAGE);
    char *map = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    sleep(3);
    write(creat("synced", 0600), "\1", 1);
    printf("syncfs %s\n", result(syncfs(directory)));
    printf("directory %s\n", result(fsync(directory)));
    store(map);
    printf("msync %s\n", result(msync(map, PAGE, MS_SYNC)));
    char byte;
    fd = open("evicted", O_RDWR | O_CREAT, 0600);
    write(fd, "\1", 1);
    fsync(fd);
    posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    printf("after eviction: %d\n", pread(fd, &byte, 1, 0) == 1 && byte);
    char *tail = mmap(NULL, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    tail[100] = 1;
    ftruncate(fd, PAGE);
    printf("beyond the old end: %d\n", tail[100]);
    fd = creat("background", 0600);
    write(fd, "\1", 1);
    close(fd);
    sleep(60);
    fd = open("background", O_WRONLY);
    printf("after write-back %s\n", result(fsync(fd)));
    printf("retried %s\n", result(fsync(fd)));
    store(map);
    msync(map, PAGE, MS_SYNC);
    printf("on the device: %d %d %d\n", is_on_device("synced"), is_on_device("background"), is_on_device("mapped"));
}

static void leak(void) {
    fork();
    fork();
    memset(malloc(100 << 20), 1, 100 << 20);
}

static void leak_buffers(void) {
    for (int i = 0, zero = open("/dev/zero", O_RDONLY); i < 300; i++) read(zero, malloc(1 << 20), 1 << 20);
}

static void share(void) {
    memset(malloc(100 << 20), 1, 100 << 20);
    for (int i = 0; i < 5; i++) fork();
}

static void fork_loop(void) {
    int count = 1, pid;
    while (count < 2000 && (pid = fork()) > 0) count++;
    if (pid) printf("%s with %d processes\n", result(pid), count);
}

// Makes pairs of writes, and reports at its next start if a crash fell in between.
static void window(void) {
    int fd = open("/dev/shm/state", O_RDWR | O_CREAT, 0600);
    char state = 0;
    if (read(fd, &state, 1) && state == 'a') puts("caught");
    for (;; usleep(1000)) {
        pwrite(fd, "a", 1, 0);
        pwrite(fd, "b", 1, 0);
    }
}

static void io_uring(void) { syscall(425, 1, NULL); }

#define MODE(name) if (!strcmp(argv[1], #name)) name();

int main(int argc, char **argv) {
    setlinebuf(stdout);
    MODE(deadlines) MODE(clock_reads) MODE(long_calibration) MODE(full_disk) MODE(sync_errors)
    MODE(leak) MODE(leak_buffers) MODE(share) MODE(fork_loop) MODE(window) MODE(io_uring)
    pause();
}
