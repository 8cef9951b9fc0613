import Base
import Structures

// In a state file: last ID, greatest ID deleted, entries added, number of nodes, nodes, number of groups, groups.
extension StreamValue: ValueCoding {
    var contentBytes: Int {
        var bytes: Int = 0
        forEachNode { bytes += $0.elements.count }
        forEachGroup { bytes += ($0.pendingCount + $0.consumerCount + 1) * 2 * MemoryBudget.overheadBytes }
        return bytes
    }

    var stateForm: UInt8 { StateForm.packed }
    static var lastStateForm: UInt8 { StateForm.packed }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { .first }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        encoder.stream(self, output, limit)
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        StreamBuilder(seed: seed, buildsState: buildsState)
    }

    func rdbType(for encoder: RDBEncoder) -> RDBType { .streamListpacks2 }
    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool { encoder.append(self, from: &cursor) }
    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue { try decoder.stream(type) }

    var supportsJournal: Bool { true }
    func edit(ofMember member: ByteView, seed: UInt64) -> ValueEdit? { nil }
    func slice(with slicer: inout ValueSlicer) { slicer.send(self) }
    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue { StreamValue() }
    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) { try editor.apply(edit, to: self) }
}
