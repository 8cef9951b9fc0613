// fork(2) and execve(2) with a wait between them, which posix_spawn(3) can't do. This is C because the child of a fork may call
// only async-signal-safe functions, and Swift code can allocate or lock anywhere.
#ifndef CORACLE_CLINUX_GATE_H
#define CORACLE_CLINUX_GATE_H

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

/// Forks a child that executes `arguments` once it reads a byte from the socket `gate[1]`, and exits if `gate[0]` is closed
/// first. The child gets its own session and default signal handling, and appends its output to the file `log`. If it can't
/// execute the program, it writes errno to the socket. Until it executes or exits, it shares the caller's flock(2) locks, so they
/// stay held even if the caller is killed.
static inline pid_t coracle_fork_gated(char *const *arguments, char *const *environment, const char *log, const int *gate) {
    pid_t child = fork();
    if (child != 0) return child;
    setsid();
    for (int number = 1; number < NSIG; number++) signal(number, SIG_DFL);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, (sigset_t *)0);
    close(gate[0]);
    char byte;
    if (read(gate[1], &byte, 1) != 1) _exit(1);
    // open(2) returns the lowest free descriptor.
    close(0);
    close(1);
    if (open("/dev/null", O_RDONLY) == 0 && open(log, O_WRONLY | O_CREAT | O_APPEND, 0644) == 1 && dup2(1, 2) == 2) {
        execve(arguments[0], arguments, environment);
    }
    int code = errno;
    _exit(write(gate[1], &code, sizeof(code)) < 0 ? 126 : 127);
}

#endif
