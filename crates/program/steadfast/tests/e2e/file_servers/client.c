/* An NFS client application. It prints one line for each step, and exits after the first error.
 *
 *   client write DIR     locks DIR/data, then appends numbered records and syncs each
 *   client hold DIR      locks DIR/idle and does nothing until SIGTERM; then writes to the file
 *   client compete FILE  tries to lock FILE until it succeeds
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static volatile sig_atomic_t stopping;

static void stop(int signal) { stopping = signal; }

static int check(int result, const char *what) {
    if (result < 0) {
        printf("error: %s: %s\n", what, strerror(errno));
        exit(1);
    }
    return result;
}

static int try_lock(int file) {
    struct flock whole = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    return fcntl(file, F_SETLK, &whole);
}

static int open_locked(const char *name) {
    int file = check(open(name, O_RDWR), "open");
    check(try_lock(file), "lock");
    puts("locked");
    return file;
}

static void write_record(int file, int number) {
    check(dprintf(file, "%d\n", number), "write");
    check(fsync(file), "fsync");
}

int main(int count, char **arguments) {
    if (count != 3) return 2;
    setvbuf(stdout, NULL, _IOLBF, 0);
    signal(SIGTERM, stop);
    if (strcmp(arguments[1], "compete") == 0) {
        int file = check(open(arguments[2], O_RDWR), "open");
        while (try_lock(file) < 0) {
            check(errno == EAGAIN || errno == EACCES ? 0 : -1, "lock");
            puts("denied");
            usleep(300000);
        }
        puts("locked");
        return 0;
    }
    check(chdir(arguments[2]), "chdir");
    int is_idle = strcmp(arguments[1], "hold") == 0;
    int file = open_locked(is_idle ? "idle" : "data");
    for (int number = 1; !stopping; number++) {
        if (!is_idle) {
            write_record(file, number);
            printf("%d\n", number);
        }
        usleep(200000);
    }
    if (is_idle) write_record(file, 1);
    check(close(file), "close");
    puts("closed");
    return 0;
}
