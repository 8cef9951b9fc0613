import Base
import Database
import RESP
import Structures

// Deleting entries with regard to consumer groups: XDELEX and XACKDEL (Redis 8.2).
extension StreamCommands {
    static let deleteDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "xackdel", "key:k group \(StreamReferencePolicy.syntax) IDS (numids:i id...)",
            arity: -6, [.write, .fast], [.stream], keys: [.key(1, [.readWrite, .update, .delete])], group: .stream,
            since: "8.2.0", complexity: "O(log N) for each ID; with DELREF or ACKED, for each ID and group",
            summary: "Acknowledges entries for a consumer group and deletes them from the stream.", version: .fifth,
            body: .write(xackdel, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "xdelex", "key:k \(StreamReferencePolicy.syntax) IDS (numids:i id...)",
            arity: -5, [.write, .fast], [.stream], keys: [.key(1, [.readWrite, .delete])], group: .stream, since: "8.2.0",
            complexity: "O(log N) for each ID; with DELREF or ACKED, for each ID and group",
            summary: "Deletes entries, with a choice of how to treat the consumer groups that refer to them.", version: .fifth,
            body: .write(xdelex, reply: .short, work: .argumentsAndReply)),
    ]

    /// The reply for one ID.
    private enum DeletionReply: Int {
        case notFound = -1
        case deleted = 1
        case stillReferenced = 2
    }

    private static func xdelex(_ execution: Execution) { deleteEntries(execution, group: nil) }

    private static func xackdel(_ execution: Execution) { deleteEntries(execution, group: execution.arguments[2]) }

    /// Executes XDELEX or, with a group, XACKDEL. XACKDEL acknowledges and deletes only the entries that are pending in the
    /// group.
    private static func deleteEntries(_ execution: Execution, group: ByteView?) {
        let key: ByteView = execution.arguments[1]
        let found: Execution.Found<StreamValue> = execution.write(StreamValue.self, at: key)
        if case .wrongType = found { return }
        if case .absent = found, group != nil { execution.noteMiss(key) }
        guard let (policy, ids) = deletionOptions(execution, from: group == nil ? 2 : 3) else { return }
        guard case .value(let stream) = found, group.map({ stream.group($0) != nil }) ?? true else {
            execution.reply.array(ids.count)
            for _ in ids { execution.reply.integer(DeletionReply.notFound.rawValue) }
            return
        }
        for index in ids where execution.streamID(index) == nil { return }
        var references: StreamReferences = StreamReferences(policy, in: stream, execution)
        var (hasAcknowledged, hasDeleted) = (false, false)
        func delete(_ id: StreamID) -> DeletionReply {
            if let group {
                if !stream.acknowledge(id, inGroup: group) { return .notFound }
                hasAcknowledged = true
            }
            if !references.release(id, execution) { return .stillReferenced }
            let existed: Bool = stream.remove(id)
            if existed { hasDeleted = true }
            // XACKDEL reports success for a pending entry that was deleted earlier.
            return existed || group != nil ? .deleted : .notFound
        }
        execution.reply.array(ids.count)
        for index in ids {
            guard let id = StreamID.parse(execution.arguments[index])?.id else { unreachable("the IDs were validated") }
            execution.reply.integer(delete(id).rawValue)
        }
        if hasDeleted {
            execution.changed(stream, at: key)
            execution.notify(.stream, "xdel", key)
        } else if hasAcknowledged || references.hasChangedGroups {
            execution.metadataChanged(stream, at: key)
        }
    }

    /// Parses the policy and the IDS block, in any order. Returns nil after replying with an error.
    private static func deletionOptions(_ execution: Execution, from first: Int) -> (StreamReferencePolicy, ids: Range<Int>)? {
        let arguments: Arguments.Views = execution.arguments
        var policy: StreamReferencePolicy?
        var ids: Range<Int> = 0..<0
        var index: Int = first
        while index < arguments.count {
            if policy == nil, let given = StreamReferencePolicy(arguments[index]) {
                policy = given
                index += 1
            } else if index + 1 < arguments.count && arguments[index].equalsIgnoringCase("ids") {
                let error: StaticString = "ERR Number of IDs must be a positive integer"
                guard let count = execution.integerArgument(index + 1, in: 1 ... .max, error: error) else { return nil }
                if count > arguments.count - index - 2 {
                    execution.reply.error("ERR The `numids` parameter must match the number of arguments")
                    return nil
                }
                ids = index + 2..<index + 2 + count
                index = ids.upperBound
            } else {
                execution.syntaxError()
                return nil
            }
        }
        return (policy ?? .keep, ids)
    }
}
