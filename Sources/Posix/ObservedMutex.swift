#if SANITIZE_THREADS
    import Synchronization

    /// ThreadSanitizer can't see the kernel pass a contended `Mutex` on, and would report the guarded state as a race. This type
    /// takes its place in the sanitized build, and repeats the mutex's ordering with an atomic.
    package struct ObservedMutex<Value>: ~Copyable, Sendable {
        private let mutex: Synchronization.Mutex<Value>
        private let order: Atomic<Bool> = Atomic(false)

        package init(_ value: sending Value) { mutex = Synchronization.Mutex(value) }

        package func withLock<Result>(_ body: (inout sending Value) -> sending Result) -> sending Result {
            mutex.withLock { value in
                _ = order.load(ordering: .acquiring)
                defer { order.store(true, ordering: .releasing) }
                return body(&value)
            }
        }
    }

    typealias Mutex = ObservedMutex
#endif
