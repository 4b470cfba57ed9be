// Races for comparing scheduling strategies. The argument names one. The program runs it once, and
// reports whether it went wrong as an assertion. Each `work` makes syscalls, at which threads switch.
#define _GNU_SOURCE
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static atomic_int shared;
static atomic_bool went_wrong;

static void work(int syscalls) {
    while (syscalls-- > 0) getppid();
}

// The reader assumes that the short initialization ends before its own long preparation.
static void order(bool is_first) {
    work(is_first ? 5 : 50);
    if (is_first) shared = 1;
    else went_wrong = shared == 0;
}

// Both threads increment a counter, with a syscall between the load and the store.
static void atomicity(bool is_first) {
    work(is_first ? 20 : 50);
    int loaded = shared;
    work(1);
    if (!atomic_compare_exchange_strong(&shared, &loaded, loaded + 1)) went_wrong = true;
}

// The second thread must read between two stores, and again after a third.
static void two_windows(bool is_first) {
    work(10);
    if (is_first) {
        for (int stage = 1; stage <= 3; stage++) {
            shared = stage;
            work(stage == 1 ? 1 : 20);
        }
        return;
    }
    bool saw_first_stage = shared == 1;
    work(1);
    went_wrong = saw_first_stage && shared == 3;
}

// The holder of a lease checks it and then acts. The other thread takes it over after 5 ms.
static void lease(bool is_first) {
    if (!is_first) {
        usleep(5000);
        shared = 1;
    } else if (shared == 0) {
        work(1);
        went_wrong = shared == 1;
    }
}

// A check and an update in two critical sections, with no syscall between them.
static void two_locks(bool is_first) {
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    for (int round = 0; round < 20; round++) {
        usleep(is_first ? 1000 : 1300);
        pthread_mutex_lock(&mutex);
        int loaded = shared;
        pthread_mutex_unlock(&mutex);
        pthread_mutex_lock(&mutex);
        if (shared++ != loaded) went_wrong = true;
        pthread_mutex_unlock(&mutex);
    }
}

// Not a race: the monotonic clock must not go back, wherever the thread is held.
static void clock_reads(bool is_first) {
    long long last_ns = 0;
    for (int round = 0; is_first && round < 400; round++) {
        if (round % 8 == 0) usleep(5000);
        struct timespec now;
        clock_gettime(CLOCK_MONOTONIC, &now);
        long long ns = now.tv_sec * 1000000000LL + now.tv_nsec;
        if (ns < last_ns) went_wrong = true;
        last_ns = ns;
    }
}

// Not a race: a thread that restores its flags, as Go does after a preemption, must not get a SIGTRAP.
static void restore_flags(bool is_first) {
    for (int round = 0; is_first && round < 50; round++) {
        usleep(5000);
        long number = SYS_getppid;
        __asm__ volatile("sub $128, %%rsp; pushfq; syscall; popfq; add $128, %%rsp" : "+a"(number) : : "rcx", "r11", "cc");
    }
}

static const struct {
    const char *name;
    void (*run)(bool is_first);
} races[] = {{"order", order}, {"atomicity", atomicity}, {"two_windows", two_windows}, {"lease", lease},
             {"two_locks", two_locks}, {"clock", clock_reads}, {"flags", restore_flags}};

static void (*race)(bool is_first);

static void *run_thread(void *is_first) {
    pthread_setname_np(pthread_self(), is_first ? "first" : "second");
    race(is_first != NULL);
    return NULL;
}

int main(int argc, char **argv) {
    for (size_t i = 0; argc == 2 && i < sizeof races / sizeof *races; i++)
        if (strcmp(argv[1], races[i].name) == 0) race = races[i].run;
    if (race == NULL) return fputs("usage: races order|atomicity|two_windows|lease|two_locks|clock|flags\n", stderr), 64;
    // Faults start with the load phase.
    usleep(1100 * 1000);
    pthread_t first, second;
    pthread_create(&first, NULL, run_thread, &shared);
    pthread_create(&second, NULL, run_thread, NULL);
    pthread_join(first, NULL);
    pthread_join(second, NULL);
    FILE *sdk = fopen(getenv("ANTITHESIS_SDK_LOCAL_OUTPUT"), "a");
    fprintf(sdk,
            "{\"antithesis_assert\": {\"assert_type\": \"always\", \"hit\": true, \"must_hit\": true, "
            "\"condition\": %s, \"message\": \"the race does not occur\"}}\n",
            went_wrong ? "false" : "true");
    fclose(sdk);
    return pause();
}
