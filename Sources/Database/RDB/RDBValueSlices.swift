import Base
import Structures

/// Encodes one value of an RDB file incrementally, so that a large value doesn't stall the node.
///
/// It writes the plain encodings, which need only a count before the elements. A step ends between two elements, stream nodes or
/// consumer groups.
struct RDBValueSlices {
    private static let stringSliceBytes: Int = 1 << 16

    let type: RDBType
    private var hasBegun: Bool = false
    /// The number of bytes, elements or stream entries encoded so far.
    private var rank: Int = 0
    /// The number of consumer groups encoded so far; nil before the stream's position is written.
    private var groups: Int?

    /// - Parameter value: nil for a string.
    init(_ value: CollectionValue?, keepsFieldExpiries: Bool) {
        switch value {
        case nil: type = .string
        case is ListValue: type = .list
        case is SetValue: type = .set
        case is SortedSetValue: type = .sortedSet2
        case let hash as HashValue: type = keepsFieldExpiries && hash.earliestFieldExpiryTime != nil ? .hashExpiries : .hash
        default: type = .streamListpacks2
        }
    }

    /// Continues a string until it is complete (returns true) or `output` has `limit` bytes.
    mutating func run(_ bytes: ByteView, into output: ByteBuffer, limit: Int) -> Bool {
        if !hasBegun { RDBWriter(output).length(bytes.count) }
        hasBegun = true
        while rank < bytes.count && output.count < limit {
            let count: Int = min(RDBValueSlices.stringSliceBytes, bytes.count - rank)
            output.append(bytes.slice(rank, count))
            rank += count
        }
        return rank == bytes.count
    }

    /// Continues a collection until it is complete (returns true) or `output` has `limit` bytes.
    mutating func run(_ value: CollectionValue, into output: ByteBuffer, limit: Int) -> Bool {
        defer { hasBegun = true }
        if let stream = value as? StreamValue { return run(stream: stream, output, limit) }
        if let hash = value as? HashValue { return run(hash: hash, output, limit) }
        let writer = RDBWriter(output)
        if !hasBegun { writer.length(value.count) }
        func append(_ element: PackedElement, score: Double? = nil) -> Bool {
            writer.string(element)
            if let score { output.append(integer: score.bitPattern) }
            rank += 1
            return output.count < limit
        }
        switch value {
        case let list as ListValue: list.forEach(from: rank) { append($0) }
        case let set as SetValue: set.forEach(from: rank) { append($0) }
        case let set as SortedSetValue: set.forEachReversed(from: set.count - 1 - rank) { append($0, score: $1) }
        default: unreachable("every kind of collection can be written")
        }
        return rank == value.count
    }

    /// Includes expired fields that are still stored, because the time by which a hash hides them moves between the steps.
    private mutating func run(hash: HashValue, _ output: ByteBuffer, _ limit: Int) -> Bool {
        let writer = RDBWriter(output)
        let earliest: Int64? = type == .hashExpiries ? hash.earliestFieldExpiryTime : nil
        if !hasBegun {
            if let earliest { output.append(integer: earliest) }
            writer.length(hash.storedCount)
        }
        hash.forEachStored(from: rank) { field, value in
            if let earliest {
                writer.number(field.withBytes { hash.expiryTime(ofField: $0) }.map { UInt64($0 - earliest) + 1 } ?? 0)
            }
            writer.string(field)
            writer.string(value)
            rank += 1
            return output.count < limit
        }
        return rank == hash.storedCount
    }

    private mutating func run(stream: StreamValue, _ output: ByteBuffer, _ limit: Int) -> Bool {
        let encoder = RDBEncoder(output)
        if !hasBegun { encoder.writer.length(stream.entries.nodeCount) }
        while rank < stream.count {
            if output.count >= limit { return false }
            let node = StreamNode(page: stream.entries.tree.locate(rank).leaf)
            encoder.append(node)
            rank += node.count
        }
        if groups == nil { encoder.appendCounters(of: stream) }
        var done: Int = groups ?? 0
        while done < stream.groups.count && output.count < limit {
            encoder.append(stream.groups.group(at: done))
            done += 1
        }
        groups = done
        return done == stream.groups.count
    }
}
