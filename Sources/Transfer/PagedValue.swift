import Base
import Client
import Database
import RESP
import Structures

/// Reads a value from Coracle in pages, because the node can't spare the memory for its DUMP.
///
/// The pages are not one point in time. The caller must read a key again that has changed meanwhile.
struct PagedValue {
    private static let pageBytes: Int = 256 << 10
    private static let pageElementsMax: Int = 4096

    private let key: [UInt8]
    private let server: String
    private let send: ([[UInt8]]) throws(MirrorError) -> Reply
    /// Adapts to the size of the elements.
    private var pageElements: Int = 16
    /// The elements so far in the RDB format, and their number.
    private let body: RDBWriter = RDBWriter(ByteBuffer())
    private var count: Int = 0
    private var lacksIdempotentIDs: Bool = false

    /// Whether Coracle may have refused a read because of its size.
    static func isTooLarge(_ reply: Reply) -> Bool { reply.errorCode == .outOfMemory }

    /// The same for DUMP, which answers `ERR` only for a value that no reply can hold.
    static func isTooLargeToDump(_ reply: Reply) -> Bool { reply.hasCode(.outOfMemory, .generic) }

    /// The equivalent of the key's DUMP payload; nil if there is no such key.
    ///
    /// - Parameters:
    ///   - warn: called with a warning if the payload is incomplete.
    ///   - send: executes a command in the key's database, with RESP2.
    static func payload(
        of key: [UInt8], on server: String, warn: (String) -> Void, send: @escaping ([[UInt8]]) throws(MirrorError) -> Reply
    ) throws(MirrorError) -> [UInt8]? {
        var value: PagedValue = PagedValue(key: key, server: server, send: send)
        let payload: ByteBuffer = ByteBuffer()
        if try value.read(into: RDBWriter(payload)) == nil { return nil }
        if value.lacksIdempotentIDs {
            warn(
                "stream \(ReplyText.quoted(Array(key.prefix(200)))) is too large for DUMP, so its copy lacks the idempotent ids: "
                    + "a repeated XADD adds a second entry there")
        }
        DumpPayload.appendFooterForType(to: payload)
        return payload.view.array
    }

    private init(key: [UInt8], server: String, send: @escaping ([[UInt8]]) throws(MirrorError) -> Reply) {
        (self.key, self.server, self.send) = (key, server, send)
    }

    private mutating func read(into writer: RDBWriter) throws(MirrorError) -> RDBType? {
        let type: RDBType
        guard let name = try ask(command("TYPE")).text, name != "none" else { return nil }
        switch ValueType.allCases.first(where: { "\($0.name)" == name }) {
        case .string: type = try readString()
        case .list: type = try readList()
        case .set: type = try readSet()
        case .sortedSet: type = try readSortedSet()
        case .hash: return try readHash(into: writer)
        case .stream: return try readStream(into: writer)
        case .json: return try readJSON(into: writer)
        case .filter: return try readFilter(into: writer)
        case nil: throw malformed("TYPE")
        }
        if count == 0 && type != .string { return nil }
        writer.buffer.append(byte: type.byte)
        writer.length(count)
        writer.buffer.append(body.buffer.view)
        return type
    }

    // MARK: commands

    private func command(_ name: String, _ rest: String...) -> Words { Words(name, key) + rest.map { Array($0.utf8) } }

    private func ask(_ command: [[UInt8]]) throws(MirrorError) -> Reply { try accept(try send(command), to: command) }

    /// Null if the key was deleted or replaced meanwhile.
    private func accept(_ reply: Reply, to command: [[UInt8]]) throws(MirrorError) -> Reply {
        guard reply.isError else { return reply }
        if reply.errorCode == .wrongType || reply.isRedisError(.noSuchKey) { return .null }
        let what: String = "\(String(decoding: command[0], as: UTF8.self)) of \(describe(key: key))"
        throw MirrorError(refusal: reply, of: what, by: server)
    }

    /// - Parameter command: makes the command for at most that many elements.
    private mutating func page(_ command: (PagedValue, Int) -> [[UInt8]]) throws(MirrorError) -> [Reply] {
        while true {
            let words: [[UInt8]] = command(self, pageElements)
            let reply: Reply = try send(words)
            if PagedValue.isTooLarge(reply) && pageElements > 1 {
                pageElements = 1
                continue
            }
            let fitting: Int = pageElements * PagedValue.pageBytes / max(1, reply.byteCount)
            pageElements = max(1, min(2 * pageElements, fitting, PagedValue.pageElementsMax))
            return try accept(reply, to: words).elements ?? []
        }
    }

    /// Passes on the pages of SSCAN, ZSCAN or HSCAN, with each name only once.
    private mutating func scan(
        _ name: String, hasValues: Bool, _ take: (PagedValue, [(name: [UInt8], value: [UInt8])]) throws(MirrorError) -> Void
    ) throws(MirrorError) {
        var cursor: String = "0"
        var seen: Set<[UInt8]> = []
        let width: Int = hasValues ? 2 : 1
        repeat {
            let parts: [Reply] = try page { $0.command(name, cursor, "COUNT", "\($1)") }
            let words: [Reply] = parts.last?.elements ?? []
            var pairs: [(name: [UInt8], value: [UInt8])] = []
            for at in stride(from: 0, through: words.count - width, by: width) where seen.insert(words[at].content).inserted {
                pairs.append((words[at].content, hasValues ? words[at + 1].content : []))
            }
            if !pairs.isEmpty { try take(self, pairs) }
            cursor = parts.first?.text ?? "0"
        } while cursor != "0"
        count = seen.count
    }

    // MARK: types

    private func append(_ element: [UInt8]) { element.withView { body.string($0) } }

    private mutating func readString() throws(MirrorError) -> RDBType {
        while true {
            let bytes: [UInt8] = try ask(command("GETRANGE", "\(count)", "\(count + PagedValue.pageBytes - 1)")).content
            body.buffer.append(bytes)
            count += bytes.count
            if bytes.count < PagedValue.pageBytes { return .string }
        }
    }

    private mutating func readList() throws(MirrorError) -> RDBType {
        // A list that keeps growing would have no last page.
        let length: Int64 = try ask(command("LLEN")).wholeNumber ?? 0
        while count < length {
            let elements: [Reply] = try page { $0.command("LRANGE", "\($0.count)", "\($0.count + $1 - 1)") }
            if elements.isEmpty { break }
            for element in elements { append(element.content) }
            count += elements.count
        }
        return .list
    }

    private mutating func readSet() throws(MirrorError) -> RDBType {
        try scan("SSCAN", hasValues: false) { value, members in for member in members { value.append(member.name) } }
        return .set
    }

    private mutating func readSortedSet() throws(MirrorError) -> RDBType {
        try scan("ZSCAN", hasValues: true) { (value, members) throws(MirrorError) in
            for member in members {
                guard let score = member.value.withView({ parseDouble($0) }) else { throw value.malformed("ZSCAN") }
                value.append(member.name)
                value.body.buffer.append(integer: score.bitPattern)
            }
        }
        return .sortedSet2
    }

    private mutating func readHash(into writer: RDBWriter) throws(MirrorError) -> RDBType? {
        var fields: [(bytes: Range<Int>, expiryTime: Int64)] = []
        try scan("HSCAN", hasValues: true) { (value, pairs) throws(MirrorError) in
            let times: Reply = try value.ask(value.command("HPEXPIRETIME", "FIELDS", "\(pairs.count)") + pairs.map(\.name))
            // -2 is a field that is gone, and -1 one without a TTL.
            for (pair, time) in zip(pairs, times.elements ?? []) where time != .integer(-2) {
                let start: Int = value.body.buffer.count
                value.append(pair.name)
                value.append(pair.value)
                fields.append((start..<value.body.buffer.count, time.wholeNumber ?? -1))
            }
        }
        if fields.isEmpty { return nil }
        let earliest: Int64? = fields.lazy.map(\.expiryTime).filter { $0 >= 0 }.min()
        let type: RDBType = earliest == nil ? .hash : .hashExpiries
        writer.buffer.append(byte: type.byte)
        if let earliest { writer.buffer.append(integer: earliest) }
        writer.length(fields.count)
        for field in fields {
            if let earliest { writer.number(field.expiryTime < 0 ? 0 : UInt64(field.expiryTime - earliest) + 1) }
            writer.buffer.append(body.buffer.view.slice(field.bytes.lowerBound, field.bytes.count))
        }
        return type
    }

    /// Bits are only ever set, so the result has all items that the filter had at the start.
    private func readFilter(into writer: RDBWriter) throws(MirrorError) -> RDBType? {
        func chunk(at iterator: Int) throws(MirrorError) -> [UInt8]? {
            let words: [[UInt8]] = command("BF.SCANDUMP", "\(iterator)")
            let reply: Reply = try send(words)
            return reply.isRedisError(.noSuchFilter) ? nil : try accept(reply, to: words).elements?.last?.content
        }
        guard let encoded = try chunk(at: 0) else { return nil }
        guard let header = encoded.withView({ try? FilterHeader(encoded: $0) }) else { throw malformed("BF.SCANDUMP") }
        let filter: FilterValue = FilterValue(header)
        var offset: Int = 0
        while offset < filter.byteCount {
            // Otherwise the key was deleted or replaced meanwhile.
            guard let bytes = try chunk(at: offset + 1), !bytes.isEmpty, bytes.count <= filter.byteCount - offset else {
                return nil
            }
            bytes.withView { filter.write($0, at: offset) }
            offset += bytes.count
        }
        RDBEncoder(writer.buffer).append(filter as CollectionValue)
        return .module2
    }

    private func readJSON(into writer: RDBWriter) throws(MirrorError) -> RDBType? {
        try appendJSON(at: "$")
        if body.buffer.isEmpty { return nil }
        writer.buffer.append(byte: RDBType.module2.byte)
        writer.number(JSONModule.id | JSONModule.textVersion)
        writer.number(JSONModule.stringOpcode)
        writer.string(body.buffer.view)
        writer.number(JSONModule.endOpcode)
        return .module2
    }

    /// Appends the text of the value at a path, or of some of its elements. It halves what is too large for one reply.
    private func appendJSON(at path: String, elements: Range<Int>? = nil) throws(MirrorError) {
        if let elements, elements.count == 1 { return try appendJSON(at: "\(path)[\(elements.lowerBound)]") }
        func put(_ text: String) { body.buffer.append(Array(text.utf8)) }
        let get: [[UInt8]] = command("JSON.GET", elements.map { "\(path)[\($0.lowerBound):\($0.upperBound)]" } ?? path)
        let reply: Reply = try send(get)
        if PagedValue.isTooLarge(reply) {
            if let elements {
                let middle: Int = elements.lowerBound + elements.count / 2
                try appendJSON(at: path, elements: elements.lowerBound..<middle)
                put(",")
                return try appendJSON(at: path, elements: middle..<elements.upperBound)
            }
            if let length = try ask(command("JSON.ARRLEN", path)).elements?.first?.wholeNumber, length > 0 {
                put("[")
                try appendJSON(at: path, elements: 0..<Int(length))
                return put("]")
            }
            if let names = try ask(command("JSON.OBJKEYS", path)).elements?.first?.elements {
                put("{")
                for (index, name) in names.enumerated() {
                    let quoted: String = String(decoding: name.content, as: UTF8.self).json.text
                    put((index == 0 ? "" : ",") + quoted + ":")
                    try appendJSON(at: "\(path)[\(quoted)]")
                }
                return put("}")
            }
        }
        // The reply is an array of the matches. It has none if the document has changed meanwhile.
        let matches: [UInt8] = Array(try accept(reply, to: get).content.dropFirst().dropLast())
        if matches.isEmpty && !body.buffer.isEmpty { put("null") } else { body.buffer.append(matches) }
    }

    private mutating func readStream(into writer: RDBWriter) throws(MirrorError) -> RDBType? {
        // Only XINFO has the exact delivery times, and it has no cursor.
        let groups: [Reply] = try ask(command("XINFO GROUPS")).elements ?? []
        let pending: Int = groups.reduce(1) { max($0, $1.number(named: "pending") ?? 0) }
        let info: Reply = try ask(command("XINFO STREAM", "FULL", "COUNT", "\(pending)"))
        guard let end = info.value(named: "last-generated-id")?.text else { return nil }
        let stream: StreamValue = StreamValue()
        let lastID: StreamID = try id(info.value(named: "last-generated-id"))
        var start: String = "-"
        while stream.position.lastID < lastID {
            let entries: [Reply] = try page { $0.command("XRANGE", start, end, "COUNT", "\($1)") }
            guard let last = entries.last?.elements?.first?.text else { break }
            try append(entries, to: stream)
            start = "(" + last
        }
        stream.setPosition(
            lastID: lastID, entriesAdded: UInt64(max(stream.count, info.number(named: "entries-added") ?? 0)),
            maxDeletedID: try id(info.value(named: "max-deleted-entry-id")))
        for group in info.value(named: "groups")?.elements ?? [] { try add(group, to: stream) }
        // No command returns the idempotent ids themselves.
        lacksIdempotentIDs = info.number(named: "iids-tracked") ?? 0 > 0
        if let seconds = info.number(named: "idmp-duration"), let idsMax = info.number(named: "idmp-maxsize"),
            let summary = StreamProducers.Summary(seconds: UInt64(clamping: seconds), idsMax: UInt64(clamping: idsMax))
        {
            stream.setProducerSummary(summary)
        }
        RDBEncoder(writer.buffer).append(stream as CollectionValue)
        return stream.rdbType(versionMax: .max)
    }

    private func append(_ entries: [Reply], to stream: StreamValue) throws(MirrorError) {
        let arguments: Arguments = Arguments()
        for entry in entries {
            let next: StreamID = try id(entry.elements?.first)
            // A stream takes its fields as the arguments of a command.
            body.buffer.truncate(to: 0)
            CommandWriter(body.buffer).command(entry.elements?.last?.elements?.map(\.content) ?? [])
            var parser: RequestParser = RequestParser()
            guard case .command = parser.next(in: body.buffer.view, arguments: arguments), arguments.count % 2 == 0,
                next > stream.position.lastID
            else { throw malformed("XRANGE") }
            stream.append(next, arguments.views, from: 0, limits: CollectionLimits())
        }
    }

    private func add(_ group: Reply, to stream: StreamValue) throws(MirrorError) {
        let name: [UInt8] = group.value(named: "name")?.content ?? []
        let lastID: StreamID = try id(group.value(named: "last-delivered-id"))
        let entriesRead: Int64 = group.value(named: "entries-read")?.wholeNumber ?? -1
        guard name.withView({ stream.addGroup($0, lastID: lastID, entriesRead: entriesRead) }),
            let edit = name.withView({ stream.edit($0) })
        else { throw malformed("XINFO") }
        defer { stream.finish(edit) }
        for consumer in group.value(named: "consumers")?.elements ?? [] {
            let seen: Int64 = consumer.value(named: "seen-time")?.wholeNumber ?? 0
            let name: [UInt8] = consumer.value(named: "name")?.content ?? []
            let number: UInt64 = name.withView { edit.group.addConsumer(named: $0, seenTime: seen).number }
            for entry in consumer.value(named: "pending")?.elements ?? [] {
                guard let parts = entry.elements, parts.count == 3, let time = parts[1].wholeNumber,
                    let deliveries = parts[2].wholeNumber
                else { throw malformed("XINFO") }
                let pending: StreamPending = StreamPending(consumer: number, deliveryTime: time, deliveryCount: deliveries)
                edit.group.put(try id(parts[0]), pending, old: nil)
            }
        }
        // The entries that no consumer has are released.
        for entry in group.value(named: "pending")?.elements ?? [] {
            guard let parts = entry.elements, parts.count == 4, let deliveries = parts[3].wholeNumber else {
                throw malformed("XINFO")
            }
            let pending: StreamID = try id(parts[0])
            if edit.group.pending(pending) == nil { edit.group.release(pending, deliveryCount: deliveries, old: nil) }
        }
    }

    private func id(_ reply: Reply?) throws(MirrorError) -> StreamID {
        guard let id = StreamID(reply) else { throw malformed("XINFO or XRANGE") }
        return id
    }

    private func malformed(_ command: String) -> MirrorError { .fatal("\(server) sent a malformed reply to \(command)") }
}
