import Base
import Structures

/// How RedisBloom stores a Bloom filter in an RDB file. Each field follows its `Opcode`.
///
///     id and version | items, layers, options, expansion | for each layer:
///     capacity, error rate, hashes, bits per item, bits, 0, the bytes, items | `Opcode.end`
package enum FilterModule {
    enum Opcode: UInt64 {
        case end = 0
        case integer = 2
        case double = 4
        case string = 5
    }

    /// `MBbloom--`, above ten bits for the encoding version.
    static let id: UInt64 = 0x3016_E5A2_89BE_F800
    static let version: UInt64 = 4

    /// Whether the module value at the reader's position is a Bloom filter. The reader stays there.
    package static func isNext(in reader: RDBReader) -> Bool {
        let start: Int = reader.offset
        defer { reader.go(to: start) }
        return (try? reader.number()).map { $0 & ~0x3FF == id } ?? false
    }

    /// Reads a filter up to its end.
    ///
    /// - Parameter readBytes: reads or skips the string of a layer, which must have this length.
    package static func read(_ reader: RDBReader, _ readBytes: (Int) throws(RDBError) -> Void) throws(RDBError) -> FilterHeader {
        if try reader.number() != id | version { throw .invalidFilter(FilterHeader.olderLayout.reason) }
        let (items, count): (UInt64, UInt64) = (try reader.integerField(), try reader.integerField())
        let (options, expansion): (UInt64, UInt64) = (try reader.integerField(), try reader.integerField())
        var layers: [FilterHeader.Layer] = []
        for _ in 0..<(try checked { () throws(FilterHeader.Invalid) in try FilterHeader.layerCount(count) }) {
            let (capacity, errorRate): (UInt64, Double) = (try reader.integerField(), try reader.doubleField())
            let (hashes, bitsPerItem): (UInt64, Double) = (try reader.integerField(), try reader.doubleField())
            let (bits, exponent): (UInt64, UInt64) = (try reader.integerField(), try reader.integerField())
            func layer(items: UInt64) throws(RDBError) -> FilterHeader.Layer {
                try checked { () throws(FilterHeader.Invalid) in
                    try FilterHeader.Layer(
                        capacity: capacity, errorRate: errorRate, bitsPerItem: bitsPerItem, hashes: hashes, bits: bits,
                        items: items, exponent: exponent)
                }
            }
            try reader.expect(.string)
            try readBytes(try layer(items: 0).byteCount)
            layers.append(try layer(items: try reader.integerField()))
        }
        try reader.expect(.end)
        return try checked { () throws(FilterHeader.Invalid) in
            try FilterHeader(layers: layers, items: items, options: options, expansion: expansion)
        }
    }

    private static func checked<Result>(_ body: () throws(FilterHeader.Invalid) -> Result) throws(RDBError) -> Result {
        do { return try body() } catch { throw .invalidFilter(error.reason) }
    }
}

extension RDBReader {
    fileprivate func expect(_ opcode: FilterModule.Opcode) throws(RDBError) {
        if try number() != opcode.rawValue { throw .invalidFilter("a field has the wrong type") }
    }

    fileprivate func integerField() throws(RDBError) -> UInt64 {
        try expect(.integer)
        return try number()
    }

    fileprivate func doubleField() throws(RDBError) -> Double {
        try expect(.double)
        return Double(bitPattern: try integer(UInt64.self))
    }
}

extension RDBWriter {
    func field(_ value: Int) {
        number(FilterModule.Opcode.integer.rawValue)
        length(value)
    }

    private func field(_ value: Double) {
        number(FilterModule.Opcode.double.rawValue)
        buffer.append(integer: value.bitPattern)
    }

    /// Writes what precedes the string with a layer's bytes.
    func fields(before layer: FilterHeader.Layer) {
        field(layer.capacity)
        field(layer.errorRate)
        field(layer.hashCount)
        field(layer.bitsPerItem)
        field(8 * layer.byteCount)
        field(0)
        number(FilterModule.Opcode.string.rawValue)
    }
}
