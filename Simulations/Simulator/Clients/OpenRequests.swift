import Base
import Commands
import Database

/// What a client has sent since it last had all its replies. The cause of a refusal must have held during that time.
struct OpenRequests {
    /// When the first was sent: in simulated time, and on its node's clock.
    let since: Instant
    let sentAt: Instant
    /// The node's incarnation that gets them.
    let node: NodeConditions
    var commands: [[[UInt8]]] = []

    init(to node: NodeConditions) {
        since = node.time
        sentAt = node.now
        self.node = node
    }

    /// How long the node has had them, at most.
    var age: Nanoseconds { max(node.lastTurn, sentAt) - sentAt }

    func has(_ name: StaticString) -> Bool { commands.contains { $0[0].withView { $0.equalsIgnoringCase(name) } } }

    /// The newest cluster version that one of the commands needs. A script may call any command.
    ///
    /// - Parameter isLocal: only those count that the node answers itself.
    func neededVersion(isLocal: Bool) -> ClusterVersion {
        commands.reduce(.first) { max($0, Self.version(of: $1[...], isLocal: isLocal)) }
    }

    private static func version(of words: ArraySlice<[UInt8]>, isLocal: Bool) -> ClusterVersion {
        let table: CommandTable = .standard
        guard let outer = words.first?.withView({ table.find($0) }) else { return .first }
        let command: Command = words.dropFirst().first?.withView { table.find($0, in: outer) } ?? outer
        if isLocal && command.scope != .local { return .first }
        var version: ClusterVersion = max(outer.definition.version, command.definition.version)
        if command.kind == .once { version = max(version, Self.version(of: words.dropFirst(2), isLocal: isLocal)) }
        guard command.fullName == "config|set" || command.access == .setParameter else { return version }
        return words.reduce(version) { max($0, $1.withView { ClusterParameter.named($0) }?.version ?? .first) }
    }
}
