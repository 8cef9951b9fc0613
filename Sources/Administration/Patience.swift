import Base
import Client

/// A time limit that starts again whenever the awaited work advances, so that it suits any size of data.
package struct Patience {
    private let limit: Nanoseconds
    private var deadline: Instant
    private var nextLook: Instant
    private var seen: [String] = []

    package init(_ limit: Nanoseconds, now: Instant = monotonicNow()) {
        self.limit = limit
        deadline = now + limit
        nextLook = now + Nanoseconds(limit.rawValue / 4)
    }

    init(seconds: Int) { self.init(.milliseconds(UInt64(seconds) * 1000)) }

    /// - Parameter progress: describes the work under way, and is empty if there is none. It may ask nodes, so it is called only a few
    ///   times within the limit.
    package mutating func isExhausted(now: Instant = monotonicNow(), progress: () -> [String]) -> Bool {
        if now < min(nextLook, deadline) { return false }
        nextLook = now + Nanoseconds(limit.rawValue / 4)
        let latest: [String] = progress()
        if latest != seen { deadline = now + limit }
        seen = latest
        return now >= deadline
    }
}

extension NodeStatus {
    /// How far the node has got with loading its own files or another node's state file; nil if it does neither.
    var loadingProgress: String? {
        if let fetched = text("state-file-fetch") { return "is fetching a state file, \(fetched)" }
        return loadedText.map { "is loading its data, \($0)" }
    }

    /// Whether the node has started, and is still loading its own files.
    var isLoading: Bool { state == .unreachable && fields.isEmpty && loadingProgress != nil }

    /// The state in tables. JSON has only the values of `State`.
    var stateText: String { isLoading ? "loading" : accessProblem ?? state.rawValue }

    /// Finds out whether a node that its peers can't reach is loading. Another server may have its address by now, so any other reply is ignored.
    mutating func askWhetherLoading() {
        var answered: NodeStatus = self
        answered.ask(timeout: .milliseconds(300))
        if answered.isLoading { self = answered }
    }

    static func loadingProgress(at address: Address) -> String? {
        var status: NodeStatus = NodeStatus(id: 0, client: address, peer: nil, process: nil, state: .running)
        if address != NodeStatus.unknownAddress { status.ask(timeout: .milliseconds(300)) }
        return status.loadingProgress
    }
}
