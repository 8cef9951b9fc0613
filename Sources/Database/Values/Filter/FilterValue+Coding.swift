import Base
import Structures

// In a state file: the length of the encoded `FilterHeader`, that encoding, and the bytes of all layers. Since cluster version 8.
extension FilterValue: ValueCoding {
    var contentBytes: Int { memoryBytes }

    var stateForm: UInt8 { StateForm.packed }
    static var lastStateForm: UInt8 { StateForm.packed }
    static func clusterVersion(ofForm form: UInt8) -> ClusterVersion { .filters }

    func encode(with encoder: inout ValueEncoder, into output: ByteBuffer, limit: Int) -> Bool {
        if !exchange(&encoder.hasBegun, with: true) {
            header.encoded.withView { encoded in
                output.append(word: encoded)
                encoder.digest = Digest(encoded, seed: encoder.seed)
            }
        }
        while encoder.rank < byteCount {
            if output.count >= limit { return false }
            let chunk: ByteView = appendBytes(at: encoder.rank, to: output)
            encoder.digest.append(Digest(chunk, seed: encoder.seed))
            encoder.rank += chunk.count
        }
        return true
    }

    static func builder(form: UInt8, seed: UInt64, buildsState: Bool) -> CollectionBuilder {
        FilterBuilder(seed: seed, buildsState: buildsState)
    }

    // In an RDB file: see `FilterModule`.

    func rdbType(for encoder: RDBEncoder) -> RDBType { .module2 }

    /// `cursor.rank` counts the bytes of the layers. A slice ends only after some of them, or with a whole layer.
    func appendRDB(from cursor: inout RDBCursor, with encoder: RDBEncoder) -> Bool {
        let writer: RDBWriter = encoder.writer
        if !cursor.hasBegun {
            writer.number(FilterModule.id | FilterModule.version)
            for number in [header.itemCount, header.layers.count, Int(header.options), header.expansion] { writer.field(number) }
        }
        var end: Int = 0
        for layer in header.layers {
            end += layer.byteCount
            if cursor.rank >= end { continue }
            if cursor.rank == end - layer.byteCount {
                writer.fields(before: layer)
                if !encoder.isWhole { writer.length(layer.byteCount) }
            }
            if encoder.isWhole {
                let bytes: ByteBuffer = ByteBuffer(capacity: layer.byteCount)
                withExtendedLifetime(bytes) { writer.string(appendBytes(at: cursor.rank, count: layer.byteCount, to: bytes)) }
                cursor.rank = end
            }
            while cursor.rank < end {
                cursor.rank +=
                    appendBytes(at: cursor.rank, count: min(Digest.chunkBytes, end - cursor.rank), to: writer.buffer).count
                if cursor.rank < end && encoder.isFull { return false }
            }
            writer.field(layer.itemCount)
            if end < byteCount && encoder.isFull { return false }
        }
        writer.number(FilterModule.Opcode.end.rawValue)
        return true
    }

    static func read(_ type: RDBType, from decoder: RDBDecoder) throws(RDBError) -> CollectionValue {
        let filter: FilterValue = FilterValue()
        filter.replaceHeader(
            with: try FilterModule.read(decoder.reader) { (layerBytes: Int) throws(RDBError) in
                let bytes: ByteView = try decoder.reader.string()
                if bytes.count != layerBytes { throw .invalidFilter("a layer's sizes in bits and bytes differ") }
                filter.load(bytes)
            })
        return filter
    }

    // In a move, the header comes first, and again with each new layer.

    var supportsJournal: Bool { true }
    func edit(ofMember member: ByteView, seed: UInt64) -> ValueEdit? { nil }

    func slice(with slicer: inout ValueSlicer) {
        let (chunk, bytes): (MoveChunk, ByteBuffer) = (slicer.chunk, ByteBuffer())
        let start: Int = min(Int(clamping: slicer.cursor.position), byteCount)
        if start == 0 { header.encoded.withView { ValueEdit(.filterHeader, $0).append(to: chunk.edits) } }
        ValueEdit(.filterBytes, at: start, appendBytes(at: start, count: chunk.sliceBytes, to: bytes)).append(to: chunk.edits)
        chunk.noteVisit()
        slicer.cursor.position = UInt64(start + bytes.count)
        if start + bytes.count == byteCount { slicer.cursor.stage = .done }
    }

    static func empty(form: UInt8, _ execution: Execution) -> CollectionValue { FilterValue() }

    func apply(_ edit: ValueEdit, with editor: ValueEditor) throws(ValueEditor.Failure) {
        let number: UInt64 = edit.numbers[0]
        switch edit.kind {
        case .filterHeader:
            guard let new = try? FilterHeader(encoded: edit.first), new.byteCount >= byteCount else { throw .malformed }
            let growth: Int = FilterValue.memoryBytes(for: new.byteCount - byteCount, layers: 1)
            if growth > max(editor.execution.budget.nodeRemaining, 1 << 20) { throw .outOfMemory(needed: growth) }
            editor.execution.charge(bytes: growth)
            replaceHeader(with: new)
        case .filterBytes where number <= byteCount && edit.first.count <= byteCount - Int(number):
            write(edit.first, at: Int(number))
            // The editor charges every edit, but these bytes came with the header.
            editor.execution.credit(edit.payloadBytes + MemoryBudget.overheadBytes)
        case .filterItems where header.layers.last.map({ number <= $0.capacity }) == true:
            setItemCountOfLastLayer(Int(number))
            editor.execution.credit(MemoryBudget.overheadBytes)
        default: throw .malformed
        }
    }
}

private final class FilterBuilder: BuilderState, CollectionBuilder {
    private var header: FilterHeader?
    /// The bytes still to read after the header.
    private var left: Int = 0
    private let filter: FilterValue = FilterValue()

    func step(_ reader: inout StateReader) throws(StateReadError) -> Bool {
        if header == nil {
            let encoded: ByteView = try reader.bytes(try reader.count(max: FilterHeader.encodedBytesMax))
            guard let read = try? FilterHeader(encoded: encoded) else { throw .bad("a Bloom filter's header is invalid") }
            header = read
            left = read.byteCount
            digest = Digest(encoded, seed: seed)
            return false
        }
        let chunk: ByteView = try reader.bytes(min(left, Digest.chunkBytes))
        digest.append(Digest(chunk, seed: seed))
        left -= chunk.count
        if buildsState { filter.load(chunk) }
        return left == 0
    }

    func finish() -> CollectionValue {
        guard let header, left == 0 else { unreachable("a filter is finished when it is complete") }
        filter.replaceHeader(with: header)
        return filter
    }
}
