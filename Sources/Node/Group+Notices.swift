import Base
import Database
import RESP

/// What the node says to the state machine by itself (`Notice`): items of the log like its clients' commands, in the same numbering, for which
/// nobody waits.
extension Group {
    /// Tells the state machine something, on all nodes.
    func tell(_ notice: Notice, _ numbers: UInt64...) { tell(notice, numbers) }

    func tell(_ notice: Notice, _ numbers: [UInt64]) {
        let bytes = ByteBuffer(capacity: 64)
        bytes.append(byte: notice.rawValue)
        for number in numbers { bytes.append(integer: number) }
        let words = Arguments()
        words.removeAll(over: bytes.view)
        words.append(offset: 0, count: 1)
        for place in numbers.indices { words.append(offset: 1 + place * 8, count: 8) }
        tell(words)
    }

    /// Makes the commands that this node proposes next get a later TIME than the reads that it has answered.
    @inline(__always)
    func announceReadTime() {
        if machine.execution.clock.hasUnannouncedRead && machine.clusterVersion >= .fourth {
            tell(.readTime, machine.execution.clock.announceReads())
        }
    }

    /// Tells all nodes which keys a read did not find, where that is asked for (`notify-keyspace-events` with `m`): the read is not in the log,
    /// and whoever listens may be anywhere.
    func tellMisses(database: Int) {
        let events = machine.execution.events
        let bytes = ByteBuffer(capacity: 64)
        var ends: [Int] = []
        events.forEachKey { key in
            // One that no item can hold as a whole; nobody listens to a channel of that name.
            if key.count > node.options.limits.pieceBytesMax { return }
            if ends.isEmpty {
                bytes.append(byte: Notice.keysMissed.rawValue)
                bytes.append(byte: UInt8(database))
                ends = [1, 2]
            }
            bytes.append(key)
            ends.append(bytes.count)
            if bytes.count > node.options.limits.pieceBytesMax { tell(bytes, &ends) }
        }
        if !ends.isEmpty { tell(bytes, &ends) }
        events.removeAll()
    }

    /// Tells what `bytes` hold, as words that end at `ends`. Both are empty then.
    func tell(_ bytes: ByteBuffer, _ ends: inout [Int]) {
        let words = Arguments()
        words.removeAll(over: bytes.view)
        var start = 0
        for end in ends {
            words.append(offset: start, count: end - start)
            start = end
        }
        tell(words)
        bytes.removeAll()
        ends.removeAll()
    }

    private func tell(_ words: Arguments) {
        CommandBatch.appendItem(.notice, database: 0, connection: 0, arguments: words, to: proposals.gathering)
        node.itemGathered()
    }
}
