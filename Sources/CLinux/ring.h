// io_uring's system calls and the layouts that they share with the kernel (io_uring_setup(2), io_uring_enter(2), io_uring_register(2)). Declared here, as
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

/// A buffer that the kernel may receive into. `tail` of the first one is that of their ring.
struct coracle_ring_buffer {
    uint64_t address;
    uint32_t length;
    uint16_t number, tail;
};

_Static_assert(sizeof(struct coracle_ring_parameters) == 120 && sizeof(struct coracle_ring_submission) == 64, "as the kernel has them");

// The calls have the same numbers on all architectures that Swift runs on.

static inline int coracle_ring_setup(unsigned count, struct coracle_ring_parameters *parameters) {
    return (int)syscall(425, (long)count, parameters);
}

/// Submits `count` requests and takes no completion of earlier ones.
static inline int coracle_ring_submit(int ring, unsigned count) { return (int)syscall(426, (long)ring, (long)count, 0L, 0L, 0L, 0L); }

/// Submits `count` requests and waits for a completion, `timeout` nanoseconds at most; a negative one waits for ever.
static inline int coracle_ring_wait(int ring, unsigned count, long long timeout) {
    int64_t limit[2] = {timeout / 1000000000, timeout % 1000000000};
    uint64_t argument[3] = {0, 0, timeout <= 0 ? 0 : (uint64_t)(uintptr_t)limit};
    const long get_events = 1, extended_argument = 8;
    return (int)syscall(426, (long)ring, (long)count, timeout == 0 ? 0L : 1L, get_events | extended_argument, argument, sizeof(argument));
}

/// Registers a ring of `count` buffers as group 0.
static inline int coracle_ring_provide(int ring, struct coracle_ring_buffer *buffers, unsigned count) {
    struct { uint64_t address; uint32_t count, unused[7]; } argument = {(uint64_t)(uintptr_t)buffers, count, {0}};
    return (int)syscall(427, (long)ring, 22L, &argument, 1L);
}

static inline uint32_t coracle_load_acquire(const uint32_t *word) { return __atomic_load_n(word, __ATOMIC_ACQUIRE); }
static inline void coracle_store_release(uint32_t *word, uint32_t value) { __atomic_store_n(word, value, __ATOMIC_RELEASE); }
static inline void coracle_ring_publish(struct coracle_ring_buffer *buffers, uint16_t tail) {
    __atomic_store_n(&buffers->tail, tail, __ATOMIC_RELEASE);
}

#endif
