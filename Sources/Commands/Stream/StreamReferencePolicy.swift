import Base
import Database
import Structures

/// How deleting an entry treats the consumer groups that still refer to it (Redis 8.2).
enum StreamReferencePolicy {
    /// KEEPREF: the entry is deleted, but stays in the groups' pending lists.
    case keep
    /// DELREF: the entry is deleted, and is no longer pending in any group.
    case delete
    /// ACKED: the entry is deleted only if every group has read and acknowledged it.
    case acknowledged

    static let syntax: String = "[KEEPREF | DELREF | ACKED]"

    init?(_ word: ByteView) {
        if word.equalsIgnoringCase("keepref") {
            self = .keep
        } else if word.equalsIgnoringCase("delref") {
            self = .delete
        } else if word.equalsIgnoringCase("acked") {
            self = .acknowledged
        } else {
            return nil
        }
    }
}

/// Applies a `StreamReferencePolicy` to the entries that one command deletes.
struct StreamReferences {
    private let policy: StreamReferencePolicy
    private let stream: StreamValue
    /// The last ID that may be deleted. Under ACKED, some group has not read the entries after it.
    private(set) var lastDeletable: StreamID = .last
    /// The groups that had pending entries when the command began. Only these need a lookup for each entry.
    private var groups: [[UInt8]] = []
    /// Whether DELREF has removed a pending entry.
    private(set) var hasChangedGroups: Bool = false

    init(_ policy: StreamReferencePolicy, in stream: StreamValue, _ execution: Execution) {
        (self.policy, self.stream) = (policy, stream)
        if policy == .keep { return }
        stream.forEachGroup { group in
            execution.scriptMeter.passed(elements: 1)
            if policy == .acknowledged { lastDeletable = min(lastDeletable, group.lastID) }
            if group.pendingCount > 0 { groups.append(group.name.array) }
        }
    }

    /// Returns whether the entry may be deleted. Under DELREF it first removes the entry from all groups.
    mutating func release(_ id: StreamID, _ execution: Execution) -> Bool {
        if id > lastDeletable { return false }
        let stream: StreamValue = stream
        for name in groups {
            execution.scriptMeter.handled(elements: 1)
            if name.withView({ stream.group($0)?.pending(id) }) == nil { continue }
            if policy == .acknowledged { return false }
            if name.withView({ stream.acknowledge(id, inGroup: $0) }) { hasChangedGroups = true }
        }
        return true
    }
}
