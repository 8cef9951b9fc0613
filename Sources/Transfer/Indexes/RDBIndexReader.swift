import Base
import Database
import RESP

/// Reads the index definitions that Redis's search module keeps in an RDB file. Unlike FT.INFO, they belong to an exact offset of
/// the replication stream, and have the aliases and every option.
///
/// The format is internal to that module. Every part says whether it is an integer, a double or a string, so a layout that
/// differs from the expected one is refused and not misread.
struct RDBIndexReader {
    static let moduleName: String = "ft_index0"
    /// Those of RediSearch 2.6 to 8.10.
    static let versions: ClosedRange<UInt64> = 21...27

    private enum Part: Equatable {
        case integer(UInt64)
        case double(Double)
        case string([UInt8])
        case end
    }

    /// The bits of an index's flags that stand for an option by being set, and by being clear.
    private static let presentOptions: [(bit: UInt64, name: String)] = [(0x200, "TEMPORARY"), (0x1000, "SKIPINITIALSCAN")]
    private static let absentOptions: [(bit: UInt64, name: String)] = [(0x1, "NOOFFSETS"), (0x2, "NOFIELDS"), (0x10, "NOFREQS")]
    private static let fieldTypes: [UInt64: String] = [
        0x1: "TEXT", 0x2: "NUMERIC", 0x4: "GEO", 0x8: "TAG", 0x10: "VECTOR", 0x20: "GEOSHAPE",
    ]
    private static let fieldFlags: [(bit: UInt64, name: String)] = [
        (0x1, "SORTABLE"), (0x2, "NOSTEM"), (0x4, "NOINDEX"), (0x20, "UNF"), (0x40, "WITHSUFFIXTRIE"), (0x100, "INDEXEMPTY"),
        (0x200, "INDEXMISSING"),
    ]
    private static let elements: [String] = ["FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"]
    private static let metrics: [String] = ["L2", "IP", "COSINE"]

    private let reader: RDBReader
    private let version: UInt64
    private var next: Part = .end

    /// Nil if the version or the layout is unknown.
    ///
    /// - Parameter record: the module's record, from its opcode.
    static func indexes(in record: ByteView) -> [IndexDescription]? {
        let reader: RDBReader = RDBReader(record)
        guard (try? reader.byte()) == 247, let id = try? reader.number(), versions.contains(id & 0x3FF) else { return nil }
        var parser: RDBIndexReader = RDBIndexReader(reader: reader, version: id & 0x3FF)
        return try? parser.all().ordered { $0.name.lexicographicallyPrecedes($1.name) }
    }

    private mutating func all() throws(RDBError) -> [IndexDescription] {
        try advance()
        // Whether the record precedes the keys.
        _ = try integer()
        var indexes: [IndexDescription] = []
        for _ in 0..<(try integer()) { indexes.append(try index()) }
        guard next == .end, Set(indexes.map(\.name)).count == indexes.count else { throw .invalidLength }
        return indexes
    }

    private mutating func index() throws(RDBError) -> IndexDescription {
        var index: IndexDescription = IndexDescription(name: try text())
        let flags: UInt64 = try integer()
        for (bit, name) in RDBIndexReader.presentOptions where flags & bit != 0 { index.refuse(name) }
        for (bit, name) in RDBIndexReader.absentOptions where flags & bit == 0 { index.refuse(name) }
        if flags >> 20 != 0 { index.refuse("an unknown option") }
        if flags & 0x40 == 0 { index.storageOptions.append("NOHL") }
        if flags & 0x80 != 0 { index.storageOptions.append("MAXTEXTFIELDS") }
        var fields: [IndexDescription.Field] = []
        for _ in 0..<(try integer()) { fields.append(try field(of: &index)) }
        try readRule(into: &index)
        for field in fields { index.add(field) }
        if flags & 0x8 != 0 {
            index.stopWords = []
            for _ in 0..<(try integer()) { index.stopWords?.append(try string()) }
        }
        for _ in 0..<(flags & 0x100 != 0 ? try integer() : 0) {
            index.refuse("synonyms")
            _ = try text()
            _ = try texts()
        }
        // The lifetime of a temporary index.
        _ = try integer()
        index.aliases = try texts()
        return index
    }

    private mutating func readRule(into index: inout IndexDescription) throws(RDBError) {
        let type: [UInt8] = try text()
        index.isJSON = type == Array("JSON".utf8)
        guard index.isJSON || type == Array("HASH".utf8) else { throw .invalidString }
        index.prefixes = try texts()
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] where try integer() != 0 {
            _ = try text()
            index.refuse(option)
        }
        index.score = try double()
        if try integer() != 0 { index.refuse("a LANGUAGE other than English") }
        if version >= 24, try integer() != 0 { index.refuse("INDEXALL") }
    }

    private mutating func field(of index: inout IndexDescription) throws(RDBError) -> IndexDescription.Field {
        var field: IndexDescription.Field = IndexDescription.Field()
        field.name = try text()
        field.identifier = try integer() == 0 ? field.name : try text()
        guard let type = RDBIndexReader.fieldTypes[try integer()] else { throw .invalidLength }
        field.type = type
        let options: UInt64 = try integer()
        field.flags = Set(RDBIndexReader.fieldFlags.filter { options & $0.bit != 0 }.map(\.name))
        if options & 0x8 != 0 { index.refuse("PHONETIC", of: field) }
        if options & 0x10 != 0 || options >> 10 != 0 { index.refuse("an unknown option", of: field) }
        // Its position among the sortable fields.
        _ = try integer()
        switch type {
        case "TEXT":
            _ = try integer()
            field.values["WEIGHT"] = Array(formatDouble(try double()).utf8)
        case "TAG":
            if try integer() & 0x1 != 0 { field.flags.insert("CASESENSITIVE") }
            field.values["SEPARATOR"] = try string().filter { $0 != 0 }
        case "VECTOR": if try !readVector(into: &field) { index.refuse("this kind of vector index", of: field) }
        case "GEOSHAPE": index.refuse(type, of: field)
        default: return field
        }
        // Sizes of allocations, and the parameters of unsupported fields.
        while type == "VECTOR" || type == "GEOSHAPE", next != .end {
            if case .string = next { break }
            try advance()
        }
        return field
    }

    /// Returns false for an algorithm, element type or metric that Coracle lacks.
    private mutating func readVector(into field: inout IndexDescription.Field) throws(RDBError) -> Bool {
        // The size of a vector in bytes.
        _ = try integer()
        var algorithm: UInt64 = try integer()
        // A wrapper, with the real algorithm and a threshold.
        if algorithm == 2 {
            algorithm = try integer()
            _ = try integer()
        }
        let element: UInt64 = try integer()
        field.values["DIM"] = Array("\(try integer())".utf8)
        let metric: UInt64 = try integer()
        guard algorithm < 2, element < RDBIndexReader.elements.count, metric < RDBIndexReader.metrics.count else { return false }
        field.algorithm = algorithm == 0 ? "FLAT" : "HNSW"
        field.values["TYPE"] = Array(RDBIndexReader.elements[Int(element)].utf8)
        field.values["DISTANCE_METRIC"] = Array(RDBIndexReader.metrics[Int(metric)].utf8)
        if algorithm == 0 { return true }
        // Whether the path can have several vectors, and earlier the initial capacity.
        for _ in 0..<(version < 25 ? 2 : 1) { _ = try integer() }
        for option in ["M", "EF_CONSTRUCTION", "EF_RUNTIME"] { field.values[option] = Array("\(try integer())".utf8) }
        if version >= 25, case let epsilon = try double(), epsilon > 0 {
            field.values["EPSILON"] = Array(formatDouble(epsilon).utf8)
        }
        return true
    }

    // MARK: parts

    private mutating func advance() throws(RDBError) {
        switch try reader.number() {
        case 0: next = .end
        case 1, 2: next = .integer(try reader.number())
        case 4: next = .double(Double(bitPattern: try reader.integer(UInt64.self)))
        case 5: next = .string(try reader.string().array)
        default: throw .invalidLength
        }
    }

    private mutating func integer() throws(RDBError) -> UInt64 {
        guard case .integer(let value) = next else { throw .invalidLength }
        try advance()
        return value
    }

    private mutating func double() throws(RDBError) -> Double {
        guard case .double(let value) = next else { throw .invalidLength }
        try advance()
        return value
    }

    private mutating func string() throws(RDBError) -> [UInt8] {
        guard case .string(let value) = next else { throw .invalidString }
        try advance()
        return value
    }

    /// A string with a terminating zero.
    private mutating func text() throws(RDBError) -> [UInt8] {
        var value: [UInt8] = try string()
        guard value.popLast() == 0 else { throw .invalidString }
        return value
    }

    private mutating func texts() throws(RDBError) -> [[UInt8]] {
        var values: [[UInt8]] = []
        for _ in 0..<(try integer()) { values.append(try text()) }
        return values
    }
}
