// io_uring's system calls and the layouts that they share with the kernel (io_uring_setup(2), io_uring_enter(2)). Declared here, as
// the kernel that runs a program may be newer than the headers that it is built with.
#ifndef CORACLE_CLINUX_RING_H
#define CORACLE_CLINUX_RING_H

#include <stdint.h>
#include <unistd.h>

struct coracle_ring_parameters {
    uint32_t submissions, completions, flags, unused[7];
    struct { uint32_t head, tail, mask, count, flags, dropped, array, unused[3]; } submission;
    struct { uint32_t head, tail, mask, count, overflow, entries, unused[4]; } completion;
};

struct coracle_ring_submission {
    uint8_t operation, flags;
    uint16_t mode;
    int32_t descriptor;
    uint64_t offset, address;
    uint32_t length, operation_flags;
    uint64_t tag, unused[3];
};

struct coracle_ring_completion {
    uint64_t tag;
    int32_t result;
    uint32_t flags;
};

_Static_assert(sizeof(struct coracle_ring_parameters) == 120 && sizeof(struct coracle_ring_submission) == 64, "as the kernel has them");

// The calls have the same numbers on all architectures that Swift runs on.

static inline int coracle_ring_setup(unsigned count, struct coracle_ring_parameters *parameters) {
    return (int)syscall(425, (long)count, parameters);
}

/// Submits `count` requests, and waits until `completions` results are ready.
static inline int coracle_ring_enter(int ring, unsigned count, unsigned completions) {
    const long get_events = 1;
    return (int)syscall(426, (long)ring, (long)count, (long)completions, get_events, 0L, 0L);
}

static inline uint32_t coracle_load_acquire(const uint32_t *word) { return __atomic_load_n(word, __ATOMIC_ACQUIRE); }
static inline void coracle_store_release(uint32_t *word, uint32_t value) { __atomic_store_n(word, value, __ATOMIC_RELEASE); }

#endif
