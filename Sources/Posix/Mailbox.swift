import Base
import CLinux
import Glibc
import Synchronization

/// A bounded queue between two threads. An eventfd wakes the consumer, either in its own blocking wait or in an event loop that
/// watches `descriptor`.
package final class Mailbox<Item: Sendable>: Sendable {
    private struct State {
        var items: [Item] = []
        /// The consumer is asleep or about to sleep, so the next post must wake it.
        var isConsumerAsleep: Bool
        var isClosed = false
        var isWoken: Bool = false
    }

    private let state: Mutex<State>
    private let capacity: Int
    /// Signalled when there are items.
    package let descriptor: Int32

    /// An empty mailbox for `capacity` items.
    ///
    /// - Parameter isWatched: the consumer is an event loop, so every post signals. Otherwise a post signals only a sleeping
    ///   consumer.
    /// - Throws: `system`.
    package init(capacity: Int, isWatched: Bool) throws(PosixError) {
        check(capacity > 0, "a mailbox's capacity is positive")
        self.capacity = capacity
        state = Mutex(State(isConsumerAsleep: isWatched))
        // A watching loop must not block if it reads the counter; a thread waits by reading it.
        let flags = coracle_eventfd_cloexec() | (isWatched ? coracle_eventfd_nonblock() : 0)
        descriptor = eventfd(0, flags)
        if descriptor < 0 { throw .system(operation: "create an eventfd", code: coracle_errno()) }
    }

    deinit { Glibc.close(descriptor) }

    /// Adds an item. False if the mailbox is full or closed.
    package func post(_ item: Item) -> Bool {
        let (isTaken, wakes) = state.withLock { state in
            if state.items.count >= capacity || state.isClosed { return (false, false) }
            state.items.append(item)
            return (true, state.isConsumerAsleep)
        }
        if wakes { signal() }
        return isTaken
    }

    /// Removes all items, in order, without waiting.
    package func takeAll() -> [Item] {
        state.withLock { state in
            if state.items.isEmpty { return [] }
            let items = state.items
            state.items = []
            return items
        }
    }

    /// Removes all items, in order, and waits if there are none. Nil once the mailbox is closed and empty. For a single consumer
    /// of a mailbox that is not watched.
    package func waitAndTakeAll() -> [Item]? {
        while true {
            let (items, isClosed, isWoken) = state.withLock { state -> ([Item], Bool, Bool) in
                state.isConsumerAsleep = state.items.isEmpty
                let items = state.items
                state.items = []
                let isWoken: Bool = exchange(&state.isWoken, with: false)
                return (items, state.isClosed, isWoken)
            }
            if !items.isEmpty { return items }
            if isClosed { return nil }
            if isWoken { return [] }
            var count: UInt64 = 0
            // The loop checks the state again, so an interrupted read is harmless.
            _ = read(descriptor, &count, MemoryLayout<UInt64>.size)
        }
    }

    /// Makes the current or next `waitAndTakeAll` return even without items.
    func wake() {
        state.withLock { $0.isWoken = true }
        signal()
    }

    /// Closes the mailbox. The consumer still gets the queued items.
    package func close() {
        state.withLock { $0.isClosed = true }
        signal()
    }

    private func signal() {
        var one: UInt64 = 1
        let count = write(descriptor, &one, MemoryLayout<UInt64>.size)
        // EAGAIN means that the counter is at its maximum, so the consumer is signalled anyway.
        check(
            count == MemoryLayout<UInt64>.size || coracle_errno() == EAGAIN, "a write to an eventfd succeeds or fails with EAGAIN"
        )
    }
}
