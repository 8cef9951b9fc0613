import Base

extension Library {
    /// `cjson`: JSON texts, with the settings and error texts of lua-cjson 2.1.
    package static let cjson = Library(
        "cjson",
        [
            ("decode", JSONDecoding.decode), ("decode_invalid_numbers", JSONSettings.decodeInvalidNumbers),
            ("decode_max_depth", JSONSettings.decodeMaxDepth), ("encode", JSONEncoding.encode),
            ("encode_invalid_numbers", JSONSettings.encodeInvalidNumbers),
            ("encode_keep_buffer", JSONSettings.encodeKeepBuffer), ("encode_max_depth", JSONSettings.encodeMaxDepth),
            ("encode_number_precision", JSONSettings.encodeNumberPrecision),
            ("encode_sparse_array", JSONSettings.encodeSparseArray), ("new", JSONSettings.new),
        ],
        constants: [("null", .null)], texts: [("_NAME", "cjson"), ("_VERSION", "2.1.0")], hasSettings: true)
}

/// The cjson settings, which a script can change for the rest of its run. They are stored by number in a table that the library's
/// functions share.
struct JSONSettings {
    /// The keys of the table.
    enum Key: Int {
        case sparseConvert = 1
        case sparseRatio, sparseSafe, encodeMaxDepth, decodeMaxDepth, encodeInvalidNumbers, decodeInvalidNumbers, precision,
            keepBuffer

        /// The setting's default value.
        var standard: Int {
            switch self {
            case .sparseConvert, .encodeInvalidNumbers: 0
            case .sparseRatio: 2
            case .sparseSafe: 10
            case .encodeMaxDepth, .decodeMaxDepth: 1000
            case .decodeInvalidNumbers, .keepBuffer: 1
            case .precision: 14
            }
        }
    }

    private let table: Table

    init(_ call: Call) { table = Table(call[captured: 0].address) }

    subscript(key: Key) -> Int { table.get(key.rawValue).number.map { Int($0) } ?? key.standard }

    private func set(_ key: Key, _ value: Int, _ heap: Heap) throws(Failure) { try table.set(key.rawValue, Value(value), heap) }

    // MARK: functions

    private static func limitArguments(_ call: Call, _ maximum: Int) throws(Failure) {
        if call.count > maximum { throw .argument(maximum, "found too many arguments") }
    }

    /// Sets an integer option if one is given, and returns its current value.
    private static func integer(_ call: inout Call, _ index: Int, _ key: Key, _ range: ClosedRange<Int>) throws(Failure) {
        let settings = JSONSettings(call)
        if !call[index].isNil {
            let value = Int(Int32(truncatingIfNeeded: try call.integer(index)))
            if !range.contains(value) {
                let text = "expected integer between \(range.lowerBound) and \(range.upperBound)"
                throw .argumentText(0, Value(call.heap.makeString(text)))
            }
            try settings.set(key, value, call.heap)
        }
        call.push(settings[key])
    }

    /// Sets an option by name if one is given, and returns its current value. "off" and "on" are returned as false and true.
    private static func choice(_ call: inout Call, _ index: Int, _ key: Key, hasNull: Bool = false) throws(Failure) {
        let settings = JSONSettings(call)
        if call[index].kind == .boolean {
            try settings.set(key, call[index].isTruthy ? 1 : 0, call.heap)
        } else if !call[index].isNil {
            let name = try call.option(index)
            let names = hasNull ? ["off", "on", "null"] : ["off", "on"]
            guard let value = names.firstIndex(of: name) else {
                throw .argumentText(index, Value(call.heap.makeString("invalid option '\(name)'")))
            }
            try settings.set(key, value, call.heap)
        }
        let value = settings[key]
        if value == 2 { call.push(ByteView("null")) } else { call.push(value == 1) }
    }

    static func encodeSparseArray(_ call: inout Call) throws(Failure) {
        try limitArguments(call, 3)
        try choice(&call, 0, .sparseConvert)
        try integer(&call, 1, .sparseRatio, 0...Int(Int32.max))
        try integer(&call, 2, .sparseSafe, 0...Int(Int32.max))
    }

    static func encodeMaxDepth(_ call: inout Call) throws(Failure) {
        try limitArguments(call, 1)
        try integer(&call, 0, .encodeMaxDepth, 1...Int(Int32.max))
    }

    static func decodeMaxDepth(_ call: inout Call) throws(Failure) {
        try limitArguments(call, 1)
        try integer(&call, 0, .decodeMaxDepth, 1...Int(Int32.max))
    }

    static func encodeNumberPrecision(_ call: inout Call) throws(Failure) {
        try limitArguments(call, 1)
        try integer(&call, 0, .precision, 1...14)
    }

    /// Accepted for compatibility only; there is no buffer to keep.
    static func encodeKeepBuffer(_ call: inout Call) throws(Failure) {
        try limitArguments(call, 1)
        try choice(&call, 0, .keepBuffer)
    }

    static func encodeInvalidNumbers(_ call: inout Call) throws(Failure) {
        try limitArguments(call, 1)
        try choice(&call, 0, .encodeInvalidNumbers, hasNull: true)
    }

    static func decodeInvalidNumbers(_ call: inout Call) throws(Failure) {
        try limitArguments(call, 1)
        try choice(&call, 0, .decodeInvalidNumbers)
    }

    /// Creates another instance of the library, with its own settings.
    static func new(_ call: inout Call) throws(Failure) {
        let heap = call.heap
        let library = Library.cjson
        let settings = Value(heap.makeTable())
        let table = heap.makeTable(entries: library.functions.count + 3)
        // The engine numbers a library's functions consecutively.
        let own = library.functions.firstIndex { $0.name == "new" } ?? 0
        let first = Int(NativeClosure(call.function.address).number) - own
        for (index, entry) in library.functions.enumerated() {
            let function = Value(heap.makeNative(UInt32(first + index), [settings]).object, tag: Value.Tag.native)
            try table.set(heap.makeString(entry.name), function, heap)
        }
        for (name, value) in library.constants { try table.set(heap.makeString(name), value, heap) }
        for (name, text) in library.texts { try table.set(heap.makeString(name), Value(heap.makeString(text)), heap) }
        call.push(Value(table))
    }
}
