/// A command on keys and values. The model knows only the forms that the simulator sends, and does not check their syntax.
package struct DataCommand: Sendable {
    package let isWrite: Bool
    /// The keys among a call's arguments.
    package let keys: @Sendable (Words) -> [String]
    let body: @Sendable (inout Databases, _ database: Int, Words) throws -> Answer

    /// - Parameter name: in upper case.
    package static func named(_ name: String) -> DataCommand? { table[name] }

    private static let tables: [[String: DataCommand]] = [
        family(reads: "GET MGET STRLEN", writes: "SET MSET GETDEL GETEX INCRBY APPEND SETRANGE") {
            try $0.string($1, writes: $2)
        },
        family(reads: "LRANGE LLEN", writes: "LPUSH RPUSH LPOP RPOP LMPOP LMOVE RPOPLPUSH LSET LREM LTRIM") {
            try $0.list($1, writes: $2)
        },
        family(reads: "HGET HGETALL HLEN HPEXPIRETIME", writes: "HSET HDEL HPEXPIRE HPERSIST") { try $0.hash($1, writes: $2) },
        family(reads: "SMEMBERS SISMEMBER SCARD", writes: "SADD SREM SMOVE SUNIONSTORE") { try $0.set($1, writes: $2) },
        family(reads: "ZRANGE ZSCORE ZCARD", writes: "ZADD ZREM ZPOPMIN ZPOPMAX ZMPOP ZRANGESTORE") {
            try $0.sortedSet($1, writes: $2)
        },
        family(reads: "XRANGE XREVRANGE XLEN", writes: "XADD XDEL XDELEX XACKDEL XTRIM XSETID XCFGSET XIDMPRECORD") {
            try $0.stream($1, writes: $2)
        },
        family(reads: "XREAD", writes: "XREADGROUP") { try $0.readStreams($1, inGroup: $2) },
        family(reads: "XPENDING", writes: "XACK XNACK XCLAIM XAUTOCLAIM") { try $0.pendingEntries($1, writes: $2) },
        family(reads: "XINFO", writes: "XGROUP") { try $2 ? $0.manageGroups($1) : $0.describeStream($1) },
        family(
            reads: "JSON.GET JSON.MGET JSON.TYPE JSON.RESP JSON.STRLEN JSON.ARRLEN JSON.ARRINDEX JSON.OBJLEN JSON.OBJKEYS",
            writes: "JSON.SET JSON.MSET JSON.MERGE JSON.DEL JSON.FORGET JSON.CLEAR JSON.TOGGLE JSON.STRAPPEND JSON.NUMINCRBY "
                + "JSON.NUMMULTBY JSON.NUMPOWBY JSON.ARRAPPEND JSON.ARRINSERT JSON.ARRPOP JSON.ARRTRIM"
        ) { try $2 ? $0.writeDocument($1) : $0.readDocument($1) },
        family(reads: "BF.MEXISTS BF.CARD", writes: "BF.RESERVE BF.ADD BF.MADD BF.INSERT") { try $0.filter($1, writes: $2) },
        family(
            reads: "EXISTS TYPE PTTL PEXPIRETIME DBSIZE KEYS SCAN RANDOMKEY",
            writes: "DEL UNLINK RENAME COPY MOVE PEXPIRE PEXPIREAT PERSIST FLUSHDB SWAPDB"
        ) { data, words, _ in try data.generic(words) },
        blocking,
    ]

    private static let table: [String: DataCommand] = Dictionary(uniqueKeysWithValues: tables.joined().map { ($0.key, $0.value) })

    private static func family(
        reads: String, writes: String, _ body: @escaping @Sendable (inout Databases, Words, _ writes: Bool) throws -> Answer
    ) -> [String: DataCommand] {
        var commands: [String: DataCommand] = [:]
        for (names, isWrite) in [(reads, false), (writes, true)] {
            for name in names.split(separator: " ") {
                commands[String(name)] = DataCommand(isWrite: isWrite, keys: keys(of:)) { try body(&$0, $2, isWrite) }
            }
        }
        return commands
    }

    @Sendable static func keys(of words: Words) -> [String] {
        switch words[0] {
        case "DBSIZE", "KEYS", "SCAN", "RANDOMKEY", "FLUSHDB", "SWAPDB": []
        case "MGET", "DEL", "UNLINK", "EXISTS", "SUNIONSTORE": Array(words[1...])
        case "MSET": words.pairs(from: 1).map(\.0)
        case "LMOVE", "RPOPLPUSH", "SMOVE", "RENAME", "COPY", "ZRANGESTORE": Array(words[1...2])
        case "LMPOP", "ZMPOP": Array(words[2..<2 + words.number(1)])
        case "XREAD", "XREADGROUP": Array(words.rest(after: "STREAMS").prefix(words.rest(after: "STREAMS").count / 2))
        case "JSON.MGET": Array(words.dropFirst().dropLast())
        case "JSON.MSET": stride(from: 1, to: words.count, by: 3).map { words[$0] }
        case "XGROUP", "XINFO": [words[2]]
        default: Array(words.dropFirst().prefix(1))
        }
    }
}

extension Words {
    func number(_ place: Int) -> Int { Int(self[place]) ?? 0 }

    /// The arguments after a keyword; empty without the keyword.
    func rest(after keyword: String) -> Words { Array(drop { $0 != keyword }.dropFirst()) }

    func number(after keyword: String) -> Int? { rest(after: keyword).first.flatMap { Int($0) } }

    func pairs(from start: Int) -> [(String, String)] {
        stride(from: start, to: count - 1, by: 2).map { (self[$0], self[$0 + 1]) }
    }
}

extension Array {
    /// The elements from one index through another. Negative indexes count from the end.
    func range(_ first: Int, _ last: Int) -> [Element] {
        let (start, end): (Int, Int) = (first < 0 ? first + count : first, last < 0 ? last + count : last)
        return Array(prefix(Swift.max(0, end + 1)).dropFirst(Swift.max(0, start)))
    }

    /// Removes up to `count` elements from one end, and returns them in that order.
    mutating func pop(_ count: Int, atStart: Bool) -> [Element] {
        defer { self = atStart ? Array(dropFirst(count)) : dropLast(count) }
        return atStart ? Array(prefix(count)) : suffix(count).reversed()
    }
}
