import Base
import JSON
import Structures

// In a state file: the size of the document's encoding, and that encoding (`Tag` in the module `JSON`). Since cluster version 7.
extension DocumentValue: ValueCoding {
    var contentBytes: Int { encodedBytes }

    var stateForm: UInt8 { StateForm.packed }
    static var lastStateForm: UInt8 { StateForm.packed }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { .json }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        if !exchange(&encoder.hasBegun, with: true) { output.append(variable: UInt64(encodedBytes)) }
        while encoder.rank < encodedBytes {
            if output.count >= limit { return false }
            let chunk: ByteView = appendChunk(at: encoder.rank, to: output)
            encoder.digest.append(Digest(chunk, seed: encoder.seed))
            encoder.rank += chunk.count
        }
        return true
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        DocumentBuilder(seed: seed, buildsState: buildsState)
    }

    // In an RDB file: the module's id, the opcode of a string, the string, and the opcode of the end.

    func rdbType(for encoder: RDBEncoder) -> RDBType { .module2 }

    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool {
        let writer: RDBWriter = encoder.writer
        if !cursor.hasBegun {
            writer.number(JSONModule.id | JSONModule.textVersion)
            writer.number(JSONModule.stringOpcode)
        }
        if encoder.isWhole {
            let text: ByteBuffer = ByteBuffer(capacity: encodedBytes + encodedBytes / 2)
            var textWriter: JSONTextWriter = JSONTextWriter(document)
            _ = textWriter.run(into: text, limit: .max)
            writer.string(text.view)
        } else {
            let slices: JSONTextSlices = cursor.text ?? JSONTextSlices(document)
            cursor.text = slices
            if !slices.run(with: encoder) { return false }
        }
        writer.number(JSONModule.endOpcode)
        return true
    }

    /// The size of the compact text. It visits all values.
    package var textBytes: Int {
        let slices: JSONTextSlices = JSONTextSlices(document)
        while !slices.measure() {}
        return slices.byteCount
    }

    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue {
        let reader: RDBReader = decoder.reader
        guard decoder.clusterVersion >= .json, let version = JSONModule.version(inID: try reader.number()) else {
            throw .unsupportedType(type.byte)
        }
        if !JSONModule.versionsRead.contains(version) { throw .unsupportedJSONVersion(Int(version)) }
        if try reader.number() != JSONModule.stringOpcode { throw .invalidJSON("it is not one string") }
        let (bytes, context): (ByteView, JSONContext) = (try reader.string(), JSONContext(seed: decoder.seed))
        let document: JSONDocument
        do throws(JSONError) {
            document =
                version == JSONModule.textVersion
                ? try JSONDocument(text: bytes, context) : try JSONDocument(cbor: bytes, context)
        } catch { throw .invalidJSON(error.message) }
        if try reader.number() != JSONModule.endOpcode { throw .invalidJSON("it is not one string") }
        return DocumentValue(document)
    }

    // In a move, each edit is a `put` with a `JSONSplice`.

    var supportsJournal: Bool { !isBarePage }
    func edit(ofMember member: ByteView, seed: UInt64) -> ValueEdit? { nil }

    func slice(with slicer: inout ValueSlicer) {
        let (chunk, key, splice): (MoveChunk, ByteView, ByteBuffer) = (slicer.chunk, slicer.entry.key, ByteBuffer())
        var position: JSONCopyCursor = slicer.cursor.group.withView(JSONCopyCursor.init)
        while !chunk.isFull && slicer.cursor.stage != .done {
            let bytesMax: Int = min(chunk.sliceBytes, Digest.chunkBytes)
            let hasMore: Bool? = position.appendNext(of: document, bytesMax: bytesMax, to: splice) {
                chunk.admits(nameBytes: $0, of: key)
            }
            if hasMore == false { slicer.cursor.stage = .done }
            if hasMore != true { break }
            ValueEdit(.put, splice.view).append(to: chunk.edits)
            chunk.noteVisit()
            splice.truncate(to: 0)
        }
        slicer.cursor.group = slicer.cursor.stage == .done ? [] : position.encoded
    }

    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue { DocumentValue(JSONDocument()) }

    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) {
        var copy: JSONDocument = document
        guard edit.kind == .put, (try? copy.apply(splice: edit.first, seed: editor.execution.seed)) != nil else {
            throw .malformed
        }
        editor.execution.lazyFreeQueue.free(replace(with: copy))
    }
}

/// How RedisJSON and Valkey's JSON module name their values in an RDB file.
package enum JSONModule {
    /// `ReJSON-RL`, above ten bits for the encoding version.
    package static let id: UInt64 = 0x45E2_5238_DF91_2C00
    /// JSON text, which every server with JSON reads. In version 4 the string is CBOR.
    package static let textVersion: UInt64 = 3
    package static let versionsRead: ClosedRange<UInt64> = 3...4
    package static let stringOpcode: UInt64 = 5
    package static let endOpcode: UInt64 = 0

    /// Nil for the id of another module.
    package static func version(inID id: UInt64) -> UInt64? { id & ~0x3FF == JSONModule.id ? id & 0x3FF : nil }
}

/// Writes a document as an RDB string in slices. The length comes first, so it produces the text twice.
final class JSONTextSlices {
    private var measured: JSONTextWriter?
    private var written: JSONTextWriter
    private let scratch: ByteBuffer = ByteBuffer()
    private(set) var byteCount: Int = 0

    init(_ document: JSONDocument) {
        measured = JSONTextWriter(document)
        written = JSONTextWriter(document)
    }

    /// Counts the next part of the text. Returns true after the last.
    func measure() -> Bool {
        if measured?.run(into: scratch, limit: Digest.chunkBytes) == true { measured = nil }
        byteCount += scratch.count
        scratch.truncate(to: 0)
        return measured == nil
    }

    /// Returns true when the string is complete. A step that only measures appends nothing.
    func run(with encoder: RDBEncoder) -> Bool {
        if measured != nil {
            if !measure() { return false }
            encoder.writer.length(byteCount)
        }
        return written.run(into: encoder.writer.buffer, limit: encoder.limit ?? .max)
    }
}

private final class DocumentBuilder: BuilderState, CollectionBuilder {
    /// The bytes still to read; nil before the size.
    private var left: Int?
    private lazy var loader: JSONLoader = JSONLoader(seed: seed)
    private var document: JSONDocument?

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        guard let left else {
            self.left = try reader.count(max: JSONLimits.documentBytesCeiling)
            if self.left == 0 { throw .bad("a JSON document is empty") }
            return false
        }
        let chunk: ByteView = try reader.bytes(min(left, Digest.chunkBytes))
        digest.append(Digest(chunk, seed: seed))
        self.left = left - chunk.count
        if !buildsState { return self.left == 0 }
        do throws(JSONError) {
            try loader.append(chunk)
            if self.left == 0 { document = try loader.finish() }
        } catch { throw .bad("a JSON document is damaged") }
        return self.left == 0
    }

    func finish() -> CollectionValue {
        guard let document else { unreachable("a document is finished when it is complete") }
        return DocumentValue(document)
    }
}
