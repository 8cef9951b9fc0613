import Base
import RESP

/// Finds out whether the reply of a polled script depends on the microsecond that it got from TIME.
///
/// Only the log gives each script a microsecond of its own, and applications make ids from that. So such a poll runs twice, one
/// microsecond apart, and is answered only if the replies agree. Those of a rate limiter do.
package final class TimeProbe {
    /// A poll with a longer reply misses.
    private static var replyBytesMax: Int { 64 << 10 }
    /// More than a day in microseconds, and less than any time since 1970 in milliseconds.
    private static var countdownMax: Double { 1e11 }

    private let first: ByteBuffer = ByteBuffer(capacity: 16)
    private let second: ByteBuffer = ByteBuffer(capacity: 16)

    var hasFirstReply: Bool { !first.isEmpty }

    func reset() {
        first.truncate(to: 0)
        second.truncate(to: 0)
    }

    /// Takes the reply of a run. Returns it if it is the second one and agrees with the first.
    package func take(version: RESPVersion, _ write: (ReplyWriter) -> Void) -> ByteView? {
        let buffer: ByteBuffer = hasFirstReply ? second : first
        buffer.limitGrowth(to: TimeProbe.replyBytesMax)
        write(ReplyWriter(buffer, version: version))
        if buffer.endLimit() { reset() }
        if second.isEmpty { return nil }
        if first.view.equals(second.view) { return second.view }
        guard let earlier = TimeProbe.parse(first), let later = TimeProbe.parse(second) else { return nil }
        return TimeProbe.agrees(earlier, later) ? second.view : nil
    }

    private static func parse(_ buffer: ByteBuffer) -> Reply? {
        var parser: ReplyParser = ReplyParser()
        if case .reply(let reply, _) = parser.next(in: buffer.view) { return reply }
        return nil
    }

    /// Whether the replies differ only in countdowns, such as the seconds until a limiter admits the next request.
    private static func agrees(_ earlier: Reply, _ later: Reply) -> Bool {
        switch (earlier, later) {
        case (.array(let old), .array(let new)): return old.count == new.count && zip(old, new).allSatisfy { agrees($0, $1) }
        case (.map(let old), .map(let new)):
            return old.count == new.count && zip(old, new).allSatisfy { $0.key == $1.key && agrees($0.value, $1.value) }
        default:
            if earlier == later { return true }
            guard let old = number(in: earlier), let new = number(in: later) else { return false }
            return 0 <= new && new < old && old < countdownMax
        }
    }

    private static func number(in reply: Reply) -> Double? {
        switch reply {
        case .integer(let value): Double(value)
        case .double(let value): value
        case .bulk(let text): text.withView { parseDouble($0) }
        default: nil
        }
    }
}
