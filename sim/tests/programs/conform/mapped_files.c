// Maps more real files than the tracer keeps open, before and after a fork and an exec. Prints how many had the right data.
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define FILE_COUNT 50
#define BYTES 4096

static void map_files(const char *when, glob_t *files, int is_reversed) {
    int right = 0;
    for (int index = 0; index < FILE_COUNT; index++) {
        int fd = open(files->gl_pathv[is_reversed ? FILE_COUNT - 1 - index : index], O_RDONLY);
        char data[BYTES], *mapped = mmap(NULL, BYTES, PROT_READ, MAP_PRIVATE, fd, 0);
        ssize_t length = read(fd, data, BYTES);
        right += mapped != MAP_FAILED && length > 0 && !memcmp(data, mapped, length);
        close(fd);
    }
    printf("%s: %d\n", when, right);
    fflush(stdout);
}

int main(int argc, char **argv) {
    glob_t files;
    if (glob("/usr/include/linux/*.h", 0, NULL, &files) || files.gl_pathc < FILE_COUNT) return 1;
    map_files(argc > 1 ? "after exec" : "first", &files, 0);
    if (argc > 1) return 0;
    if (fork() == 0) {
        map_files("child", &files, 1);
        return execl(argv[0], argv[0], "again", NULL);
    }
    wait(NULL);
    map_files("parent", &files, 1);
}
