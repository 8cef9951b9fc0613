// Preloaded into a node: its wall clock is as many seconds ahead as the file $CLOCK_AHEAD has bytes.
// (libfaketime changes the environment before the start, after which Swift's runtime finds no command line.)
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    struct stat file;
    int result = (int)syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && stat(getenv("CLOCK_AHEAD"), &file) == 0) time->tv_sec += file.st_size;
    return result;
}
