import Base
import RESP

/// Which changes go to a stream: the arguments of KV.CHANGES CREATE (docs/internals/change-streams.md).
///
///     varint length, `ChangeStream.name` | varint maximum length | UInt8 1 with VALUES | a count and that many prefixes |
///     a count and that many events
package struct ChangeRule: Equatable {
    /// `ChangeCapture` has one bit for each rule.
    package static let countMax: Int = 32
    package static let prefixesMax: Int = 64
    /// For a prefix, and for the stream's key.
    package static let nameBytesMax: Int = 1024

    /// The events that EVENTS accepts. A misspelled one would otherwise capture nothing, silently.
    package static let eventNames: [[UInt8]] = """
        append bf.add bf.loadchunk bf.reserve \
        copy_to del evicted expire expired georadiusstore geosearchstore hdel hexpire hexpired hincrby hincrbyfloat \
        hpersist hset incrby incrbyfloat json.arrappend json.arrinsert json.arrpop json.arrtrim json.clear json.del json.merge \
        json.mset json.numincrby json.nummultby json.numpowby json.set json.strappend json.toggle linsert lpop lpush lrem lset \
        ltrim move_from move_to persist pfadd rename_from rename_to restore rpop rpush sadd sdiffstore set setbit setrange \
        sinterstore sortstore spop srem sunionstore xadd xdel xgroup-create xgroup-createconsumer xgroup-delconsumer \
        xgroup-destroy xgroup-setid xsetid xtrim zadd zdiffstore zincr zinterstore zpopmax zpopmin zrangestore zrem \
        zremrangebylex zremrangebyrank zremrangebyscore zunionstore
        """.utf8.split(separator: UInt8(ascii: " ")).map { Array($0) }

    package var stream: ChangeStream
    package var prefixes: [[UInt8]] = []
    /// Empty for all events.
    package var events: [[UInt8]] = []
    package var hasValues: Bool = false

    package init(stream: ChangeStream) { self.stream = stream }

    @inline(__always)
    func covers(_ key: ByteView, in database: Int) -> Bool {
        database == stream.database
            && prefixes.contains { prefix in prefix.count <= key.count && prefix.withView { key.slice(0, $0.count).equals($0) } }
    }

    @inline(__always)
    func wants(_ event: ByteView) -> Bool { events.isEmpty || events.contains { $0.withView(event.equals) } }

    var encoded: [UInt8] {
        ByteBuffer.bytes { buffer in
            stream.append(to: buffer)
            buffer.append(byte: hasValues ? 1 : 0)
            buffer.append(words: prefixes)
            buffer.append(words: events)
        }
    }

    init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let stream = ChangeStream(&reader), let flag = reader.integer(UInt8.self), flag <= 1, let prefixes = reader.words(),
            (1...ChangeRule.prefixesMax).contains(prefixes.count), let events = reader.words(), reader.remaining == 0
        else { return nil }
        self.stream = stream
        self.prefixes = prefixes
        self.events = events
        hasValues = flag == 1
    }
}

/// Each `ChangeRule`, under the name of its stream.
struct ChangeRuleSystemTable: SystemTable {
    static let kind: SystemKeyKind = .changeRule
    private var count: Int = 0

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        count += 1
        return ChangeRule(value)?.stream.name == key.array
    }

    var fits: Bool { count <= ChangeRule.countMax }

    static func index(_ execution: Execution) {
        execution.forEachSystemKey(kind) { _, value, _ in
            if let rule = ChangeRule(value) { execution.changeCapture.index(rule, execution) }
        }
    }
}
