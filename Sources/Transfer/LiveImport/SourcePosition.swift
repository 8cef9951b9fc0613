/// A point in the replication stream of a Redis master, between two transactions.
struct SourcePosition: Equatable {
    /// The master's replication ID.
    var id: String
    /// The number of stream bytes before this point.
    var offset: Int64
    /// The selected database. A master doesn't repeat SELECT after a partial sync.
    var database: Int

    /// The valid offsets. The bound keeps sums from overflowing.
    static let offsets: ClosedRange<Int64> = 0...1 << 62
    private static let format: String = "1"

    static func isID(_ text: String) -> Bool { text.utf8.count == 40 && text.allSatisfy { $0.isASCII && $0.isHexDigit } }

    /// The text that the cluster stores: a format number, then `shard:id:offset:database` for each shard that is loaded.
    static func encode(_ positions: [(shard: String, position: SourcePosition)]) -> String {
        ([format] + positions.map { "\($0):\($1.id):\($1.offset):\($1.database)" }).joined(separator: " ")
    }

    /// The positions by shard; nil if the text is not in a known format.
    static func decode(_ text: String) -> [String: SourcePosition]? {
        let words: [Substring] = text.split(separator: " ")
        if let first = words.first, first != format { return nil }
        var positions: [String: SourcePosition] = [:]
        for word in words.dropFirst() {
            let parts: [String] = word.split(separator: ":").map(String.init)
            guard parts.count == 4, isID(parts[1]), let offset = Int64(parts[2]), offsets.contains(offset),
                let database = Int(parts[3]), database >= 0
            else { return nil }
            positions[parts[0]] = SourcePosition(id: parts[1], offset: offset, database: database)
        }
        return positions
    }
}
