// Preloaded into a node: a synchronous write takes $LOG_WRITE_DELAY milliseconds longer.
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite(int descriptor, const void *buffer, size_t count, off_t offset) {
    if (fcntl(descriptor, F_GETFL) & O_DSYNC) usleep(1000 * atoi(getenv("LOG_WRITE_DELAY")));
    return syscall(SYS_pwrite64, descriptor, buffer, count, offset);
}
