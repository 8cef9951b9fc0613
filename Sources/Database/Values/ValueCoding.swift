import Base
import Structures

/// Everything that takes a collection out of memory or back into it (docs/contributing.md#add-a-value-type). Each type conforms in its
/// own folder here. No requirement has a default, so the compiler lists what a new type lacks.
///
/// All results must be the same on every replica.
protocol ValueCoding: CollectionValue {
    /// The size for the `MemoryBudget`. It depends only on the content, and may visit all elements.
    var contentBytes: Int { get }

    // MARK: state files, snapshots, and values that travel in one piece

    /// One of the type's `StateForm`s, from 0 to `lastStateForm`.
    var stateForm: UInt8 { get }
    static var lastStateForm: UInt8 { get }
    /// The first cluster version that can read this form. During an upgrade, another shard may have an earlier one.
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion
    /// Continues until the value is complete (returns true) or `output` has `limit` bytes. The encoder's digest must end up as
    /// `digest(seed:)`, and so must the builder's.
    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool
    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder

    // MARK: RDB files and DUMP

    func rdbType(for encoder: RDBEncoder) -> RDBType
    /// Continues until the value is complete (returns true) or the encoder is full.
    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool
    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue

    // MARK: values that travel in fragments

    /// Sends the edits that follow the slicer's cursor, until the value is complete or the slicer takes no more.
    func slice(with slicer: inout ValueSlicer)
    /// The value to which the receiver applies the first edit.
    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue
    /// Validates and applies an edit. The value must be fit for a state file after each one.
    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure)
    /// Whether the value reports every change to its `journal`. If not, a move sends it again after a change. A compact encoding does
    /// not, because it may turn into a bare page.
    var supportsJournal: Bool { get }
    /// The content of a member that the journal has seen change; nil if there is no such member.
    func edit(ofMember member: ByteView, seed: UInt64) -> ValueEdit?
}

extension ValueType {
    /// Nil for a string.
    var coding: ValueCoding.Type? {
        switch self {
        case .string: nil
        case .list: ListValue.self
        case .set: SetValue.self
        case .sortedSet: SortedSetValue.self
        case .hash: HashValue.self
        case .stream: StreamValue.self
        case .json: DocumentValue.self
        case .filter: FilterValue.self
        }
    }

    func clusterVersion(ofForm form: UInt8) -> ClusterVersion { coding?.clusterVersion(ofForm: form) ?? .first }
}

extension ValueObject {
    var coding: ValueCoding {
        switch typed {
        case .list(let value): value
        case .set(let value): value
        case .sortedSet(let value): value
        case .hash(let value): value
        case .stream(let value): value
        case .json(let value): value
        case .filter(let value): value
        }
    }
}

/// The moves of a type whose large encoding is a table of named members.
protocol MemberCoding: ValueCoding {
    /// The members in the order of their hashes; nil for a compact encoding.
    var memberTree: KeyedTree? { get }
    /// - Parameter index: a place in `memberTree`.
    func edit(of leaf: KeyedLeaf, _ index: Int) -> ValueEdit
    /// Passes on the members of a compact encoding from `rank` on, until `body` returns false.
    func forEachEdit(from rank: Int, _ body: (ValueEdit) -> Bool)
}

extension MemberCoding {
    var supportsJournal: Bool { memberTree != nil }

    func slice(with slicer: inout ValueSlicer) {
        if let memberTree { return slicer.sendMembers(memberTree, of: self) }
        slicer.sendInOrder(count: storedElementCount, forEachEdit)
    }

    func edit(ofMember member: ByteView, seed: UInt64) -> ValueEdit? {
        memberTree?.find(hash(member, seed: seed), member).map { edit(of: $0.0, $0.1) }
    }
}
