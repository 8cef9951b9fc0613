import Base
import CLinux
import Glibc
import Posix
import Synchronization

/// Runs a blocking request for many servers at once, so that all silent servers together cost one timeout.
///
/// It starts with a few threads, and adds more only while no request finishes. A thread for each server from the start would make
/// hundreds of TLS handshakes compete for the CPU, and time out.
package enum Fanout {
    /// Enough for 250 shards of three nodes that are all silent. Further requests wait for a thread.
    package static let threadsMax: Int = 768
    private static let threadsPerStep: Int = 32
    private static let stall: Nanoseconds = .milliseconds(50)
    /// A thread needs two. The rest is for the log archivers of a schedule.
    private static let descriptorsWanted: Int64 = 8192

    /// The results in the order of `items`.
    package static func map<Item: Sendable, Value>(_ items: [Item], _ request: @escaping @Sendable (Item) -> Value) -> [Value] {
        let batch: Batch<Item, Value> = Batch(items, request)
        if items.count > threadsPerStep { _ = coracle_raise_descriptor_limit(descriptorsWanted) }
        let wanted: Int = items.count == 1 ? 0 : min(items.count, threadsMax)
        var threads: [WorkerThread<Void>] = []
        var progress: (finished: Int, at: Instant)?
        while threads.count < wanted && batch.hasUnstarted {
            if let last = progress, last.finished != batch.finishedCount {
                progress = (batch.finishedCount, monotonicNow())
            } else if progress.map({ monotonicNow() >= $0.at + stall }) ?? true {
                let added: [WorkerThread<Void>] = (0..<min(threadsPerStep, wanted - threads.count)).compactMap { _ in
                    try? WorkerThread(name: "kvctl fanout", capacity: 1) { batch.work() }
                }
                // The process may not have more threads, so it makes do with those that it has.
                if added.isEmpty { break }
                for thread in added { _ = thread.post(()) }
                threads += added
                progress = (batch.finishedCount, monotonicNow())
            } else {
                poll(nil, 0, 2)
            }
        }
        if threads.isEmpty { batch.work() }
        for thread in threads { thread.stop() }
        return batch.takeResults()
    }

    /// Like `map`, for a request that may fail.
    package static func attempt<Item: Sendable, Value>(
        _ items: [Item], _ request: @escaping @Sendable (Item) throws(Failure) -> Value
    ) -> [(item: Item, result: Result<Value, Failure>)] {
        map(items) { item in (item, Result { () throws(Failure) -> Value in try request(item) }) }
    }

    /// For a caller that needs only one server, and stops iterating once it has found it. The first three are asked one by one, and
    /// then all others at once.
    package static func inTurn<Item: Sendable, Value>(
        _ items: [Item], _ request: @escaping @Sendable (Item) throws(Failure) -> Value
    ) -> some Sequence<(item: Item, result: Result<Value, Failure>)> {
        let groups: [[Item]] = items.prefix(3).map { [$0] } + [Array(items.dropFirst(3))]
        return AnySequence(groups).lazy.flatMap { attempt($0, request) }
    }

    /// Asks `inTurn` until a server responds, and returns the attempts that ended. A short `timeout` skips a hung server quickly.
    /// If it leaves none, the servers may only be busy or distant, so those that were silent get ten times as long.
    package static func untilSuccess<Item: Sendable, Value>(
        _ items: [Item], timeout: Nanoseconds, _ request: @escaping @Sendable (Item, Nanoseconds) throws(Failure) -> Value
    ) -> [(item: Item, result: Result<Value, Failure>)] {
        var attempts: [(item: Item, result: Result<Value, Failure>)] = []
        var silent: [Item] = []
        for (item, result) in inTurn(items, { (item) throws(Failure) in try request(item, timeout) }) {
            guard case .failure(let failure) = result else { return attempts + [(item, result)] }
            if failure.isSilence {
                silent.append(item)
            } else {
                attempts.append((item, result))
            }
        }
        return attempts + attempt(silent) { (item) throws(Failure) in try request(item, Nanoseconds(10 * timeout.rawValue)) }
    }
}

/// The requests of one call.
private final class Batch<Item: Sendable, Value>: Sendable {
    /// A result such as a `Connection` is safe to pass on, because its thread keeps no reference to it.
    private struct Handover: @unchecked Sendable {
        let value: Value
    }

    private struct State {
        var started: Int = 0
        var results: [Int: Handover] = [:]
    }

    private let items: [Item]
    private let request: @Sendable (Item) -> Value
    private let state: Mutex<State> = Mutex(State())

    init(_ items: [Item], _ request: @escaping @Sendable (Item) -> Value) {
        self.items = items
        self.request = request
    }

    var hasUnstarted: Bool { state.withLock { $0.started < items.count } }
    var finishedCount: Int { state.withLock { $0.results.count } }

    func work() {
        while let index = next() {
            let result: Handover = Handover(value: request(items[index]))
            state.withLock { $0.results[index] = result }
        }
    }

    private func next() -> Int? {
        state.withLock { state in
            if state.started == items.count { return nil }
            state.started += 1
            return state.started - 1
        }
    }

    func takeResults() -> [Value] {
        let results: [Int: Handover] = state.withLock { exchange(&$0.results, with: [:]) }
        check(results.count == items.count, "every request has finished")
        return items.indices.compactMap { results[$0] }.map(\.value)
    }
}
