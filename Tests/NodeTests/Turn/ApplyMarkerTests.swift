import Base
import Commands
import Consensus
import Database
import RESP
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Only a node that crashes twice in the same entry reports a crash loop.
@Suite struct ApplyMarkerTests {
    /// Keeps the marker file's contents across simulated restarts.
    private final class Host {
        private var file: [UInt64] = Array(repeating: 0, count: ApplyMarker.byteCount / 8)

        /// Simulates a process that replays two entries and crashes in the command with the given key. Returns the crash loop
        /// that it reported at start-up.
        func run(dyingAt key: String?) -> ApplyMarker.CrashLoop? {
            var memory = file
            return memory.withUnsafeMutableBufferPointer { memory in
                guard let start = memory.baseAddress else { return nil }
                let marker = ApplyMarker(memory: start)
                let report = marker.noteStart()
                let machine = StateMachine(seed: 1, table: .standard)
                let nobody = ReplyWriter(ByteBuffer(), version: .two, discards: true)
                for entry in [Host.entry(1, keys: ["a", "b", "c"]), Host.entry(2, keys: ["d", "e", "f"])] {
                    let isApplied = machine.apply(entry, marker: marker, resuming: { _ in }) {
                        file = Array(memory)
                        if machine.arguments[1].text == key { return false }
                        machine.execute(reply: nobody)
                        return true
                    }
                    if !isApplied { return report }
                }
                file = Array(memory)
                return report
            }
        }

        private static func entry(_ index: UInt64, keys: [String]) -> Entry {
            let (items, payload, arguments) = (ByteBuffer(), ByteBuffer(), Arguments())
            for key in keys {
                arguments.replace(with: [Array("SET".utf8), Array(key.utf8), [0xFF]])
                CommandBatch.appendItem(database: 2, connection: 1, arguments: arguments, to: items)
            }
            CommandBatch.beginPayload(time: WallTime(microseconds: 1), seed: 1, to: payload)
            CommandBatch.appendBatchHeader(
                owner: NodeID(3), incarnation: Incarnation(1), first: index * 3 - 2, count: 3, byteCount: items.count, to: payload
            )
            payload.append(items.view)
            return Entry(term: Term(1), index: LogIndex(index), kind: .command, payload: payload.view.array)
        }
    }

    @Test func secondCrashInAnEntryNamesTheCommand() {
        let host = Host()
        #expect(host.run(dyingAt: "e") == nil && host.run(dyingAt: "e") == nil)
        let command = #"SET e "\xff" (database 2, from a client of node 3)"#
        expectEqual(host.run(dyingAt: "e"), ApplyMarker.CrashLoop(index: LogIndex(2), crashes: 2, command: command))
        expectEqual(host.run(dyingAt: nil)?.crashes, 3)
        #expect(host.run(dyingAt: nil) == nil)
    }

    @Test(arguments: [["b", "e", "b", "e", nil], ["e", nil, "e", nil, "e", nil], [nil, nil, nil]] as [[String?]])
    func killsAtDifferentPlacesAreNotReported(_ deaths: [String?]) {
        let host = Host()
        for key in deaths { #expect(host.run(dyingAt: key) == nil) }
    }
}
