/* Talks to another container. It exits with 1, and prints the error, if a call fails.
 *   lock FILE SECONDS     takes a lock without waiting, and holds it
 *   listen ADDRESS        accepts connections for ever; ADDRESS is a path, or HOST:PORT
 *   dial ADDRESS          connects, within 2 s
 *   serve ADDRESS, call ADDRESS  answer requests for ever, and send one without a timeout
 *   store FILE, await FILE  set and wait for the first byte of a shared mapping
 *   post FILE, wait FILE SECONDS  post a semaphore in a shared mapping, and wait for it
 *   hold FILE SECONDS     makes a robust mutex there, and holds it
 *   take FILE SECONDS     waits for that mutex, and prints whether its owner died */
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

static int check(int result) {
    if (result < 0) {
        perror("peer");
        exit(1);
    }
    return result;
}

static int open_socket(char *address, int (*attach)(int, const struct sockaddr *, socklen_t)) {
    char *port = strchr(address, ':');
    int fd = check(socket(port ? AF_INET : AF_UNIX, SOCK_STREAM, 0));
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){2, 0}, sizeof(struct timeval));
    if (!port) {
        struct sockaddr_un name = {.sun_family = AF_UNIX};
        strncpy(name.sun_path, address, sizeof name.sun_path - 1);
        check(attach(fd, (struct sockaddr *)&name, sizeof name));
        return fd;
    }
    struct addrinfo *found;
    *port++ = 0;
    if (getaddrinfo(address, port, &(struct addrinfo){.ai_family = AF_INET}, &found)) {
        fprintf(stderr, "peer: unknown name\n");
        exit(1);
    }
    check(attach(fd, found->ai_addr, found->ai_addrlen));
    return fd;
}

int main(int argc, char **argv) {
    if (!strcmp(argv[1], "dial")) {
        char byte;
        return read(open_socket(argv[2], connect), &byte, 1) != 1;
    }
    if (!strcmp(argv[1], "listen")) {
        int listener = open_socket(argv[2], bind);
        for (listen(listener, 8);;) write(check(accept(listener, NULL, NULL)), "!", 1);
    }
    if (!strcmp(argv[1], "call")) {
        char byte;
        int fd = open_socket(argv[2], connect);
        check(write(fd, "PUT job", 7));
        return read(fd, &byte, 1) != 1;
    }
    if (!strcmp(argv[1], "serve")) {
        int listener = open_socket(argv[2], bind);
        for (listen(listener, 8);;) {
            char request[7];
            int fd = check(accept(listener, NULL, NULL));
            if (read(fd, request, sizeof request) > 0) {
                write(1, "served\n", 7);
                usleep(1000);
                send(fd, "!", 1, MSG_NOSIGNAL);
            }
            close(fd);
        }
    }
    int file = check(open(argv[2], O_RDWR | O_CREAT, 0666));
    if (!strcmp(argv[1], "lock")) {
        check(fcntl(file, F_SETLK, &(struct flock){.l_type = F_WRLCK}));
        return sleep(atoi(argv[3]));
    }
    check(ftruncate(file, 4096));
    volatile char *page = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (!strcmp(argv[1], "store")) {
        *page = 1;
        return sleep(9999);
    }
    struct timespec deadline;
    clock_gettime(CLOCK_REALTIME, &deadline);
    deadline.tv_sec += argc > 3 ? atoi(argv[3]) : 0;
    if (!strcmp(argv[1], "post")) return check(sem_post((sem_t *)page));
    if (!strcmp(argv[1], "wait")) {
        check(sem_init((sem_t *)page, 1, 0));
        return check(sem_timedwait((sem_t *)page, &deadline));
    }
    pthread_mutex_t *mutex = (pthread_mutex_t *)page;
    if (!strcmp(argv[1], "hold")) {
        pthread_mutexattr_t attributes;
        pthread_mutexattr_init(&attributes);
        pthread_mutexattr_setpshared(&attributes, PTHREAD_PROCESS_SHARED);
        pthread_mutexattr_setrobust(&attributes, PTHREAD_MUTEX_ROBUST);
        pthread_mutex_init(mutex, &attributes);
        pthread_mutex_lock(mutex);
        sleep(atoi(argv[3]));
        return pthread_mutex_unlock(mutex);
    }
    if (!strcmp(argv[1], "take")) {
        int error = pthread_mutex_timedlock(mutex, &deadline);
        puts(error == EOWNERDEAD ? "the owner died" : error ? strerror(error) : "taken");
        return error && error != EOWNERDEAD;
    }
    while (!*page) usleep(100000);
}
