import Base
import Database
import RESP

// Single bits, and BITOP.
enum BitmapCommands {
    static let definitions: [CommandDefinition] = .sorted(basicDefinitions, fieldsDefinitions, searchDefinitions)

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "bitop", "(AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE) destkey:k key:k...",
            arity: -4, [.write, .denyOOM], [.bitmap],
            keys: [.key(2, [.overwrite, .update]), .keys(from: 3, [.readOnly, .access])], sharding: .gathered, group: .bitmap,
            since: "2.6.0", complexity: "O(N) for N bytes of all sources",
            summary: "Combines strings with a bitwise operation and stores the result.",
            body: .write(bitop, reply: .short, work: .allKeys)),
        CommandDefinition(
            "getbit", "key:k offset:i",
            arity: 3, [.readonly, .fast], [.bitmap], keys: [.key(1, [.readOnly, .access])], group: .bitmap,
            since: "2.2.0", complexity: "O(1)", summary: "Returns the bit at an offset of a string, or 0 past its end.",
            body: .read(getbit, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "setbit", "key:k offset:i value:i",
            arity: 4, [.write, .denyOOM], [.bitmap], keys: [.key(1, [.readWrite, .access, .update])],
            group: .bitmap, since: "2.2.0", complexity: "O(1), or O(N) if the string grows to N bytes",
            summary: "Sets the bit at an offset of a string and returns its previous value.",
            body: .write(setbit, reply: .short, work: .growth)),
    ]

    /// Parses a bit offset, or with `#` the index of a field of `bits` bits. Nil if it is invalid or beyond the maximum string
    /// length.
    static func offset(_ text: ByteView, fieldBits bits: Int64? = nil) -> Int? {
        let isCounted = bits != nil && !text.isEmpty && text[0] == UInt8(ascii: "#")
        guard let number = parseInteger(isCounted ? text.dropFirst(1) : text) else { return nil }
        let (offset, overflow) = number.multipliedReportingOverflow(by: isCounted ? bits ?? 1 : 1)
        if overflow || offset < 0 || offset >> 3 >= Int64(StringCommands.stringBytesMax) { return nil }
        return Int(offset)
    }

    static func replyBadOffset(_ execution: Execution) {
        execution.reply.error("ERR bit offset is not an integer or out of range")
    }

    private static func setbit(_ execution: Execution) {
        let arguments = execution.arguments
        let key = arguments[1]
        guard let offset = offset(arguments[2]) else { return replyBadOffset(execution) }
        guard let bit = parseInteger(arguments[3]), bit == 0 || bit == 1 else {
            return execution.reply.error("ERR bit is not an integer or out of range")
        }
        let entry = execution.lookupWrite(key)
        if let entry, !entry.isString { return execution.wrongType() }
        let position = offset >> 3
        let mask = UInt8(0x80) >> UInt8(offset & 7)
        // Setting a bit to its current value is not a change, but the string's encoding becomes "raw", as in Redis.
        if let entry, entry.isRaw, position < entry.bytes.count, (entry.bytes[position] & mask != 0) == (bit == 1) {
            return execution.reply.integer(bit)
        }
        let count = entry?.stringCount ?? 0
        let isSame =
            entry.map { entry in
                let text = execution.text(of: entry)
                return position < text.count && (text[position] & mask != 0) == (bit == 1)
            } ?? false
        if !execution.reserve(growing: entry, to: position + 1) { return }
        let bytes = execution.mutableString(
            key, entry: entry, byteCount: max(count, position + 1), writing: position..<position + 1, isChange: !isSame)
        let old = bytes.load(fromByteOffset: position, as: UInt8.self)
        bytes.storeBytes(of: bit == 1 ? old | mask : old & ~mask, toByteOffset: position, as: UInt8.self)
        if position >= count || (old & mask != 0) != (bit == 1) { execution.notify(.string, "setbit", key) }
        execution.reply.integer(old & mask == 0 ? 0 : 1)
    }

    private static func getbit(_ execution: Execution) {
        let arguments = execution.arguments
        guard let offset = offset(arguments[2]) else { return replyBadOffset(execution) }
        guard let entry = execution.lookupRead(arguments[1]) else { return execution.reply.integer(0) }
        if !entry.isString { return execution.wrongType() }
        let text = execution.text(of: entry)
        let byte = offset >> 3 < text.count ? text[offset >> 3] : 0
        execution.reply.integer(byte & UInt8(0x80) >> UInt8(offset & 7) == 0 ? 0 : 1)
    }

    // MARK: combining

    private static func bitop(_ execution: Execution) {
        let arguments = execution.arguments
        guard let operation = operation(arguments[1], execution) else { return execution.syntaxError() }
        if operation.comparesFirstSource, arguments.count < 5 {
            let name: String = arguments[1].text.uppercased()
            return execution.reply.error(text: "ERR BITOP \(name) must be called with at least two source keys.")
        }
        if operation == .not, arguments.count != 4 {
            return execution.reply.error("ERR BITOP NOT must be called with a single source key.")
        }
        // The scratch buffer holds the decimal text of integer sources for as long as `sources` points into it.
        let numbers = execution.scratch
        numbers.removeAll()
        var created: [(source: Int, start: Int, end: Int)] = []
        var sources: [ByteView] = []
        sources.reserveCapacity(arguments.count - 3)
        for index in 3..<arguments.count {
            var bytes = ByteView.empty
            if let entry = execution.lookupSource(arguments[index]) {
                if !entry.isString { return execution.wrongType() }
                if let integer = entry.integer {
                    let start = numbers.count
                    numbers.append(decimal: integer)
                    created.append((sources.count, start, numbers.count))
                } else {
                    bytes = entry.bytes
                }
            }
            sources.append(bytes)
        }
        for (source, start, end) in created { sources[source] = numbers.view.slice(start, end - start) }
        store(operation, sources, execution)
    }

    private static func store(_ operation: Bits.Operation, _ sources: [ByteView], _ execution: Execution) {
        let key = execution.arguments[2]
        let count = sources.reduce(0) { max($0, $1.count) }
        if count == 0 {
            execution.delete(key)
            return execution.reply.integer(0)
        }
        if !execution.reserve(count) { return }
        // The destination may also be a source. That is safe: the result gets new memory, and the old value is freed only
        // afterwards.
        execution.setString(key, byteCount: count) { Bits.combine(operation, sources, into: $0) }
        execution.notify(.string, "set", key)
        execution.reply.integer(count)
    }

    private static func operation(_ word: ByteView, _ execution: Execution) -> Bits.Operation? {
        if word.equalsIgnoringCase("and") { return .and }
        if word.equalsIgnoringCase("or") { return .or }
        if word.equalsIgnoringCase("xor") { return .xor }
        if word.equalsIgnoringCase("not") { return .not }
        if execution.clusterVersion < .optionsOfRedis8 { return nil }
        if word.equalsIgnoringCase("diff") { return .onlyFirst }
        if word.equalsIgnoringCase("diff1") { return .onlyOthers }
        if word.equalsIgnoringCase("andor") { return .firstAndOthers }
        return word.equalsIgnoringCase("one") ? .exactlyOne : nil
    }
}

extension StoredKey {
    /// Whether the value is a string that OBJECT ENCODING calls "raw".
    var isRaw: Bool { isString && integer == nil && (flags.contains(.raw) || lengthField > StoredKey.embeddedBytesMax) }
}
