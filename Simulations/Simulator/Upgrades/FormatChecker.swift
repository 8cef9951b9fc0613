import Base
import Consensus
import Database
import Node
import RESP

/// Rejects what the previous release could not read. A node of that release runs today's code, which would accept it.
/// During a hold, every node may go back to that release, so the log and the state of all nodes are checked.
final class FormatChecker: Component {
    /// The position in one direction of a peer link.
    private struct Stream {
        var header: [UInt8] = []
        var payloadBytesLeft: Int = 0
    }

    lazy var known: KnownFormats = .previousRelease
    private var streams: [Int: Stream] = [:]
    /// By shard. Its replicas have the same entries and states, so each is checked once.
    private var checkedEntries: [ShardID: (term: Term, index: LogIndex)] = [:]
    private var checkedStates: [ShardID: LogIndex] = [:]
    private let arguments: Arguments = Arguments()

    private func unknown(_ format: String, at machine: Machine) -> Violation {
        Violation(.compatibility, "node \(machine.id) supports cluster version \(known.version), but gets \(format)")
    }

    /// Call with all bytes that a node receives.
    func checkFrames(in bytes: [UInt8], on link: Link, side: Int, at machine: Machine) throws(Violation) {
        guard !machine.isUpgraded, case .peer = link.ends[side] else { return }
        var stream: Stream = streams.removeValue(forKey: 2 * link.number + side) ?? Stream()
        var rest: ArraySlice<UInt8> = bytes[...]
        while !rest.isEmpty {
            let isInPayload: Bool = stream.payloadBytesLeft > 0
            let count: Int = min(rest.count, isInPayload ? stream.payloadBytesLeft : PeerFrame.headerBytes - stream.header.count)
            if isInPayload { stream.payloadBytesLeft -= count } else { stream.header += rest.prefix(count) }
            rest = rest.dropFirst(count)
            if stream.header.count < PeerFrame.headerBytes { continue }
            if !known.frames.contains(stream.header[8]) { throw unknown("frame \(stream.header[8])", at: machine) }
            stream.payloadBytesLeft = stream.header.withView { Int($0.integer(at: 0, as: UInt32.self)) }
            stream.header.removeAll(keepingCapacity: true)
        }
        streams[2 * link.number + side] = stream
    }

    /// Call after a node's turn.
    func checkLog(of machine: Machine, _ raft: Raft) throws(Violation) {
        if machine.isUpgraded && !world.isUpgradeHeld { return }
        let checked: (term: Term, index: LogIndex) = checkedEntries[machine.shard] ?? (.zero, .zero)
        if (raft.lastTerm, raft.lastIndex) <= checked { return }
        checkedEntries[machine.shard] = (raft.lastTerm, raft.lastIndex)
        // A new leader may have replaced entries.
        let first: LogIndex = max(raft.lastTerm == checked.term ? checked.index.next : .zero, raft.firstCachedIndex)
        if first > raft.lastIndex { return }
        for entry in raft.entries(from: first, through: raft.lastIndex) ?? [] where entry.kind == .command {
            guard let format = entry.payload.withView({ firstUnknownItem(in: $0) }) else { continue }
            throw unknown("\(format) in entry \(entry.index)", at: machine)
        }
    }

    private func firstUnknownItem(in payload: ByteView) -> String? {
        var reader: ByteReader = ByteReader(payload.dropFirst(CommandBatch.payloadHeaderBytes))
        while reader.remaining > 0 {
            guard let batch = CommandBatch.batchHeader(&reader) else { return "a malformed batch" }
            let end: Int = reader.offset + batch.byteCount
            for _ in 0..<batch.count {
                guard let item = CommandBatch.item(&reader, end: end, arguments: arguments) else { return "a malformed item" }
                if item.kind != .internalCommand { continue }
                let code: UInt8 = arguments[0][0]
                if arguments.count - 1 > known.internalCommands[code] ?? -1 {
                    return "internal command \(code) with \(arguments.count - 1) arguments"
                }
                // The options of a transaction begin after its kind and connection, and 252 marks their tagged form.
                if code == 198 && arguments[1][0] & 1 != 0 && arguments[1][9] == 252 { return "tagged options" }
                if let kinds = known.messageKinds[code], !kinds.contains(arguments[1][0]) {
                    return "message \(arguments[1][0]) of internal command \(code)"
                }
            }
        }
        return nil
    }

    /// Call between entries.
    func checkState(of machine: Machine, _ state: StateMachine) throws(Violation) {
        if machine.isUpgraded && !world.isUpgradeHeld { return }
        if state.clusterVersion > known.version { throw unknown("cluster version \(state.clusterVersion)", at: machine) }
        if state.appliedIndex <= checkedStates[machine.shard] ?? .zero { return }
        checkedStates[machine.shard] = state.appliedIndex
        var kind: UInt8?
        state.internals.keyspaces[Execution.databases].forEachEntry {
            if !known.systemKeys.contains($0.key[0]) { kind = $0.key[0] }
        }
        if let kind { throw unknown("system key \(kind)", at: machine) }
        // Parameters rarely change, and listing them is slow.
        if state.appliedIndex.rawValue % 8 != 0 { return }
        for (name, _) in state.serializedParameters where !known.parameters.contains(name.description) {
            throw unknown("the parameter \(name)", at: machine)
        }
    }
}
