// One pointer for each thread. Swift has no thread-local variables.
#ifndef CORACLE_THREAD_SLOT_H
#define CORACLE_THREAD_SLOT_H

/// Each module that calls this gets a slot of its own.
static inline void **coracle_thread_slot(void) {
    static _Thread_local void *slot;
    return &slot;
}

#endif
