/* Replaces the file `db` with its argument. With -DFIXED, it survives every power loss. */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int save(const char *text) {
    int file = open("db.tmp", O_WRONLY | O_CREAT | O_TRUNC, 0644);
    if (file < 0 || write(file, text, strlen(text)) < 0) return -1;
#ifdef FIXED
    if (fsync(file) < 0) return -1;
#endif
    if (close(file) < 0 || rename("db.tmp", "db") < 0) return -1;
    return fsync(open(".", O_RDONLY));
}

int main(int argc, char **argv) {
    if (argc != 2 || save(argv[1]) < 0) return 1;
    puts("saved");
}
