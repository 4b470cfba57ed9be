// Prints the milliseconds that 100 sleeps of 20 us take beside an idle thread: first in a row, then
// with another syscall between them.

#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#ifdef LOOK_LIKE_GO
__attribute__((section(".go.buildinfo"))) char build_info[32] = "test";
#endif

static void *idle(void *unused) {
    pause();
    return unused;
}

static long now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000L + now.tv_nsec;
}

static void measure(bool has_other_syscall) {
    long start = now_ns();
    for (int i = 0; i < 100; i++) {
        usleep(20);
        if (has_other_syscall) getppid();
    }
    printf("%ld\n", (now_ns() - start) / 1000000);
}

int main(void) {
    pthread_t thread;
    pthread_create(&thread, NULL, idle, NULL);
    measure(false);
    measure(true);
    return 0;
}
