// Preloaded into a node: a large read takes as many milliseconds longer as the file $READ_DELAY has bytes.
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread(int descriptor, void *buffer, size_t count, off_t offset) {
    struct stat file;
    for (off_t waited = 0; count >= 65536 && stat(getenv("READ_DELAY"), &file) == 0 && waited < file.st_size; waited += 10) usleep(10000);
    return syscall(SYS_pread64, descriptor, buffer, count, offset);
}
