/* Starts as root, and prints the results of random changes of ids and of the image's files. They must be the same on
   Linux. Each round is a new process. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define PICK(array) array[rand() % (sizeof array / sizeof *array)]
#define STEP(call) errno = 0, call, printf("%s: %d", #call, errno); break

static void step(int number) {
    static const int ids[] = {0, 70, 71, -1};
    static const int modes[] = {0777, 01777, 02777, 0755, 0770, 0707, 0644, 06755};
    static const char *paths[] = {"/app/config", "/app/doomed", "/app/old", "/app/old/nested", "/app/old/nested/file",
                                  "/app/cache", "/app/cache/file", "/tmp/a", "/tmp/b", "/tmp/a/file"};
    const int a = PICK(ids), b = PICK(ids), c = PICK(ids), mode = PICK(modes);
    const char *path = PICK(paths), *other = PICK(paths);
    const gid_t group = 71;
    switch (number) {
    case 0: STEP(setuid(a));
    case 1: STEP(setgid(a));
    case 2: STEP(setreuid(a, b));
    case 3: STEP(setregid(a, b));
    case 4: STEP(setresuid(a, b, c));
    case 5: STEP(setresgid(a, b, c));
    case 6: STEP(setgroups(1, &group));
    case 7: STEP(kill(getppid(), 0));
    case 8: STEP(chown(path, a < 0 ? 70 : a, b));
    case 9: STEP(chmod(path, mode));
    case 10: STEP(open(path, a ? O_CREAT | O_EXCL : O_WRONLY, 0664));
    case 11: STEP(open(path, O_RDONLY));
    case 12: STEP(access(path, W_OK | X_OK));
    case 13: STEP(mkdir(path, mode));
    case 14: STEP(unlink(path));
    case 15: STEP(rmdir(path));
    case 16: STEP(rename(path, other));
    case 17: STEP(utimensat(AT_FDCWD, path, a ? NULL : (struct timespec[2]){{1, 0}, {1, 0}}, 0));
    }
    unsigned u[3], g[3];
    struct stat file = {0};
    getresuid(u, u + 1, u + 2);
    getresgid(g, g + 1, g + 2);
    stat(path, &file);
    printf(" as %u,%u,%u:%u,%u,%u with %d %d %o %s; %s is %o %u:%u\n", u[0], u[1], u[2], g[0], g[1], g[2], a, b, mode,
           other, path, file.st_mode, file.st_uid, file.st_gid);
}

int main(int argc, char **argv) {
    umask(0);
    if (argc != 2 || setgroups(0, NULL)) return 1;
    for (int round = 0; round < 40; round++) {
        if (fork() == 0) {
            srand(atoi(argv[1]) * 100 + round);
            for (int count = 0; count < 20; count++) step(rand() % 18);
            return 0;
        }
        wait(NULL);
    }
}
