import Base
import RESP
import Structures

/// The write rules of release 85dbb67, where they differ from those of later releases.
///
/// That release had no cluster versions, so its entries are recognized by their format. They must replay exactly as they were first applied:
/// otherwise an upgrade changes data, and replicas diverge depending on when each wrote its last state file. Every place that follows these
/// rules tests `Execution.isFirstReleaseEntry` or `RDBDecoder.isFirstRelease`; docs/internals/stored-formats.md lists them.
package enum FirstReleaseRules {
    /// The newest `CommandBatch` format that these rules apply to.
    static let entryFormat: UInt8 = 2

    /// The error that XREAD and XREADGROUP returned instead of blocking. XREADGROUP had already created its consumer.
    package static let blockError: StaticString = "ERR BLOCK is not supported yet"

    /// Whether that release's KV.SET-PARAMETER accepted the parameter.
    package static func hasParameter(_ name: ByteView) -> Bool { ClusterParameter.named(name)?.isAlwaysSerialized == true }

    // MARK: streams

    /// That release's `StreamValue.advance(_:to:)`, which kept counting across trimmed and deleted entries.
    package static func advance(_ group: StreamGroup, to id: StreamID, in stream: StreamValue) {
        let position = stream.position
        let hasTombstone =
            stream.count > 0 && position.maxDeletedID != .zero && max(id, position.firstID) <= position.maxDeletedID
        if group.entriesRead != -1 && !hasTombstone {
            group.entriesRead &+= 1
        } else if position.entriesAdded != 0 {
            group.entriesRead = entriesAdded(upTo: id, in: stream) ?? -1
        }
        group.lastID = id
    }

    /// That release's `StreamValue.entriesAdded(upTo:)`, which also returned a count for an ID before a deleted entry.
    static func entriesAdded(upTo id: StreamID, in stream: StreamValue) -> Int64? {
        let position = stream.position
        let added = Int64(bitPattern: position.entriesAdded)
        if added == 0 { return 0 }
        if id == position.lastID || stream.count == 0 && id < position.lastID { return added }
        guard id < position.lastID, id <= position.firstID,
            position.maxDeletedID == .zero || position.maxDeletedID < position.firstID
        else { return nil }
        return added &- Int64(stream.count) &+ (id == position.firstID ? 1 : 0)
    }

    // MARK: RESTORE

    /// Whether that release's RESTORE accepted a payload of this RDB version.
    package static func restores(version: UInt16) -> Bool { version <= 12 }

    /// Whether that release's RESTORE supported this RDB type.
    static func restores(type byte: UInt8) -> Bool { byte <= 21 || byte == 24 || byte == 25 }
}

extension Execution {
    /// Whether the running command comes from a log entry of release 85dbb67 (`FirstReleaseRules`).
    package var isFirstReleaseEntry: Bool { !isRead && origin.entryFormat <= FirstReleaseRules.entryFormat }

    /// The counter that XGROUP CREATE and SETID store for ENTRIESREAD. Release 85dbb67 didn't cap it.
    package func entriesRead(_ claimed: Int64, of stream: StreamValue) -> Int64 {
        isFirstReleaseEntry ? claimed : stream.entriesRead(claimed)
    }
}
