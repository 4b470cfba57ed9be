// Prints every kind of address that randomisation moves, and makes syscalls that Docker denies. See `containers.rs`.
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define SHOW(value) printf("%s = %lx\n", #value, (unsigned long)(value))

static char *map(void *hint, size_t len, int flags) {
    return mmap(hint, len, PROT_READ | PROT_WRITE, MAP_ANONYMOUS | flags, -1, 0);
}

static void *in_thread(void *local) {
    SHOW(&local);
    SHOW(map(0, 5000, MAP_PRIVATE));
    return 0;
}

int main(int argc, char **argv, char **envp) {
    setlinebuf(stdout);
    volatile char grown_stack[1 << 20];
    grown_stack[0] = argc;
    SHOW(grown_stack);
    SHOW(main);
    SHOW(stdout);
    SHOW(argv[0]);
    SHOW(envp[0]);
    SHOW(malloc(1));
    SHOW(getauxval(AT_RANDOM));
    SHOW(getauxval(AT_SYSINFO_EHDR));
    char *first = map(0, 1 << 16, MAP_PRIVATE);
    SHOW(map(first, 1 << 16, MAP_PRIVATE));
    SHOW(map((void *)(1L << 40), 1, MAP_PRIVATE));
    SHOW(mremap((void *)(1L << 40), 4096, 8192, MREMAP_MAYMOVE));
    SHOW(mremap(first, 1 << 16, 1 << 20, MREMAP_MAYMOVE));
    SHOW(map(0, 1 << 16, MAP_SHARED));
    SHOW(map(0, 1, MAP_PRIVATE | MAP_32BIT));
    SHOW(map(0, -1, MAP_PRIVATE));
    SHOW((syscall(SYS_io_uring_setup, 1, 0), errno));
    pthread_t threads[3];
    for (int i = 0; i < 3; i++) pthread_create(&threads[i], 0, in_thread, 0);
    for (int i = 0; i < 3; i++) pthread_join(threads[i], 0);
    if (fork() != 0) wait(0);
    SHOW(map(0, 1 << 20, MAP_PRIVATE));
}
