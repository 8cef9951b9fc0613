import Base
import RESP

/// How the RESP2 replies of all shards to one command become one reply.
package enum ReplyMerge: Sendable {
    /// Every shard answers OK.
    case status
    /// The integers are added.
    case sum
    /// The arrays of strings are joined.
    case union
    /// One of the strings that are not null is chosen.
    case random
    /// The arrays hold the same names, each followed by a count. The counts are added.
    case counts
    /// A page of SCAN ends at the smallest cursor of any shard. The keys beyond it come again in the next page.
    case scan
    /// The `SearchEngine` merges them, and may need a second round.
    case search

    /// The merge that the command's definition declares.
    package init(_ command: Command) {
        switch command.definition.sharding {
        case .split(let merge), .allShards(let merge): self = merge
        case .placed, .gathered, .elements, .splitValues:
            unreachable("only a command that declares a merge has its replies merged")
        }
    }

    /// Returns false if no reply is an error.
    static func writeFirstError(of encoded: [[UInt8]], to writer: ReplyWriter) -> Bool {
        guard let error = encoded.first(where: { $0.first == UInt8(ascii: "-") }) else { return false }
        error.withView { writer.preformatted($0) }
        return true
    }

    /// Writes the merged reply, or the first error.
    package func write(_ encoded: [[UInt8]], _ execution: Execution, random: UInt64, to writer: ReplyWriter) {
        if ReplyMerge.writeFirstError(of: encoded, to: writer) { return }
        if self == .status { return writer.ok() }
        if self == .union { return writeUnion(encoded, to: writer) }
        let replies: [Reply] = encoded.map(ReplyMerge.parse)
        switch self {
        case .status, .union: writer.ok()
        case .sum: writer.integer(replies.reduce(0) { $0 &+ $1.number })
        case .random:
            let keys: [Reply] = replies.filter { $0 != .null }
            if keys.isEmpty { return writer.null() }
            keys[Int(random % UInt64(keys.count))].bytes.withView { writer.bulk($0) }
        case .search: unreachable("a search is in no transaction across shards")
        case .counts: writeCounts(replies.map { $0.elements ?? [] }, to: writer)
        case .scan: writePage(replies.map { $0.elements ?? [] }.filter { $0.count == 2 }, execution, to: writer)
        }
    }

    private static func parse(_ encoded: [UInt8]) -> Reply {
        var parser: ReplyParser = ReplyParser()
        guard case .reply(let reply, _) = encoded.withView({ parser.next(in: $0) }) else { return .null }
        return reply
    }

    /// KEYS may return millions of keys, so they are not parsed.
    private func writeUnion(_ encoded: [[UInt8]], to writer: ReplyWriter) {
        let headers: [(count: Int, length: Int)] = encoded.map { reply in
            reply.withView { bytes in
                guard let end = bytes.firstIndex(of: 0x0A), end > 2, let count = parseInteger(bytes.slice(1, end - 2)),
                    count >= 0, count < bytes.count
                else { return (0, bytes.count) }
                return (Int(count), end + 1)
            }
        }
        writer.array(headers.reduce(0) { $0 + $1.count })
        for (reply, header) in zip(encoded, headers) { reply.withView { writer.preformatted($0.dropFirst(header.length)) } }
    }

    private func writeCounts(_ lists: [[Reply]], to writer: ReplyWriter) {
        let pairs: Int = (lists.map(\.count).min() ?? 0) / 2
        writer.array(2 * pairs)
        for pair in 0..<pairs {
            lists[0][2 * pair].bytes.withView { writer.bulk($0) }
            writer.integer(lists.reduce(0) { $0 &+ $1[2 * pair + 1].number })
        }
    }

    private func writePage(_ pages: [[Reply]], _ execution: Execution, to writer: ReplyWriter) {
        let cursor: Int64 = pages.compactMap { $0[0].bytes.withView { parseInteger($0) } }.filter { $0 > 0 }.min() ?? 0
        let keys: [[UInt8]] = pages.flatMap { $0[1].elements ?? [] }.map(\.bytes).filter { key in
            key.withView { execution.isScanned($0, before: UInt64(cursor)) }
        }
        writer.array(2)
        writer.bulk(decimal: cursor)
        writer.array(keys.count)
        for key in keys { key.withView { writer.bulk($0) } }
    }
}

extension Reply {
    fileprivate var number: Int64 { if case .integer(let number) = self { number } else { 0 } }
    fileprivate var bytes: [UInt8] { if case .bulk(let bytes) = self { bytes } else { [] } }
}
