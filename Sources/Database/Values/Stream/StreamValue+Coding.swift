import Base
import Structures

// In a state file: last ID, greatest ID deleted, entries added, number of nodes, nodes, number of groups, groups, and with
// `StateForm.producers` its idempotent ids.
extension StreamValue: ValueCoding {
    var contentBytes: Int {
        var bytes: Int = 0
        forEachNode { bytes += $0.elements.count }
        forEachGroup { bytes += ($0.pendingCount + $0.consumerCount + 1) * 2 * MemoryBudget.overheadBytes }
        return bytes + (producers?.bytes ?? 0)
    }

    var stateForm: UInt8 {
        (producers == nil ? 0 : StateForm.producers) + (groups.releasedCount == 0 ? 0 : StateForm.releasedEntries)
    }
    static var lastStateForm: UInt8 { StateForm.producers + StateForm.releasedEntries }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { form == StateForm.packed ? .first : .streamsOfRedis88 }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        encoder.stream(self, output, limit)
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        let builder: StreamBuilder = StreamBuilder(seed: seed, buildsState: buildsState)
        builder.form = form
        return builder
    }

    /// The oldest type that keeps all that `versionMax` allows.
    package func rdbType(versionMax: UInt16) -> RDBType {
        if groups.releasedCount > 0 && versionMax >= RDBType.streamListpacks5.version { return .streamListpacks5 }
        return producers != nil && versionMax >= RDBType.streamListpacks4.version ? .streamListpacks4 : .streamListpacks2
    }

    func rdbType(for encoder: RDBEncoder) -> RDBType { rdbType(versionMax: encoder.versionMax) }
    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool { encoder.append(self, from: &cursor) }
    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue { try decoder.stream(type) }

    var supportsJournal: Bool { true }
    func edit(ofMember member: ByteView, seed: UInt64) -> ValueEdit? { nil }
    func slice(with slicer: inout ValueSlicer) { slicer.send(self) }
    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue { StreamValue() }
    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) { try editor.apply(edit, to: self) }
}
