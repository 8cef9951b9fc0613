import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Entries of format 2 must have the same effect as in release 85dbb67. `test_upgrade.py` compares with its binary.
@Suite struct FirstReleaseRulesTests {
    /// A state machine whose writes are entries of one format.
    private final class Subject {
        let machine: LogDriver = LogDriver(version: .first)
        private let format: UInt8
        private var number: UInt64 = 0

        init(format: UInt8, _ commands: [String] = []) {
            self.format = format
            for command in commands { write(command) }
        }

        @discardableResult func write(_ command: String, _ last: [UInt8]? = nil) -> String {
            number += 1
            let words = command.split(separator: " ").map { Array($0.utf8) } + (last.map { [$0] } ?? [])
            var payload = machine.payload([machine.segment([(0, words)], first: number)])
            payload[0] = format
            let output = ByteBuffer()
            machine.apply(payload, reply: ReplyWriter(output))
            return output.view.text
        }

        func entriesRead(of key: String = "s") -> Int64? {
            let stream = stored(key)?.collection as? StreamValue
            return stream?.group(ByteView("g"))?.entriesRead
        }

        func stored(_ key: String) -> StoredKey? { Array(key.utf8).withView { machine.machine.execution.keyspaces[0].find($0) } }

        /// The DUMP payload of a key, without its footer.
        func dumpBody(_ key: String) -> [UInt8] {
            let reply = machine.call(bytes: [Array("DUMP".utf8), Array(key.utf8)])
            return Array(reply.drop { $0 != 0x0A }.dropFirst().dropLast(2 + DumpPayload.footerBytes))
        }
    }

    private static let stream: [String] = (1...5).map { "xadd s \($0)-1 a b" }

    private func payload(_ body: [UInt8], version: UInt16) -> [UInt8] {
        let buffer = ByteBuffer()
        buffer.append(body)
        DumpPayload.appendFooter(to: buffer, version: version)
        return buffer.view.array
    }

    @Test(arguments: ["xreadgroup group g worker block 0 streams s >", "xread block 0 streams s $"])
    func blockingStreamReadIsStillRejectedInOldEntries(_ command: String) {
        let subject = Subject(format: 2, ["xgroup create s g 0 mkstream"])
        expectEqual(subject.write(command), "-ERR BLOCK is not supported yet\r\n")
        expectEqual(subject.machine.machine.execution.system.count, 0)
        subject.write("xadd s 1-1 job first")
        #expect(subject.machine.call("xpending s g").hasPrefix("*4\r\n:0\r\n"))
        expectEqual(subject.machine.call("xinfo consumers s g").contains("worker"), command.contains("worker"))
    }

    @Test(
        arguments: [
            (
                [
                    "xgroup create s g 0", "xreadgroup group g w count 1 streams s >", "xtrim s maxlen 2",
                    "xreadgroup group g w count 1 streams s >",
                ], 2, 4
            ),
            (["xgroup create s g 0 entriesread 9"], 9, 5),
            (["xgroup create s g 0", "xgroup setid s g 0 entriesread 9"], 9, 5),
            (["xgroup create s g $ entriesread 5", "xtrim s maxlen 1", "xsetid s 5-1 entriesadded 2"], 5, 2),
        ] as [([String], Int64, Int64)])
    func entriesReadFollowsTheEntrysRelease(_ commands: [String], _ old: Int64, _ new: Int64) {
        expectEqual(Subject(format: 2, Self.stream + commands).entriesRead(), old)
        expectEqual(Subject(format: 3, Self.stream + commands).entriesRead(), new)
    }

    @Test(arguments: [2, 3] as [UInt8]) func aChangedThrottleKeepsItsDebtInOldEntries(format: UInt8) {
        let subject = Subject(format: format, ["cl.throttle limit 1 1 3600 2", "cl.throttle limit 5 5 1"])
        subject.machine.pass(milliseconds: 10_000)
        subject.machine.tick()
        expectEqual(subject.stored("limit") != nil, format == 2)
    }

    @Test(arguments: [2, 3] as [UInt8]) func lmoveKeepsItsKeyVersionOrderInOldEntries(format: UInt8) throws {
        let subject = Subject(format: format, ["rpush from a b", "lmove from to left left"])
        let (from, to) = (try #require(subject.stored("from")), try #require(subject.stored("to")))
        expectEqual(from.version < to.version, format == 2)
    }

    @Test(arguments: [2, 3] as [UInt8]) func restoreAcceptsOnlyOldPayloadsInOldEntries(format: UInt8) {
        let subject = Subject(format: format, ["set k v"])
        expectEqual(subject.write("restore a 0", payload(subject.dumpBody("k"), version: 12)), "+OK\r\n")
        expectEqual(subject.write("restore b 0", payload(subject.dumpBody("k"), version: 13)) == "+OK\r\n", format == 3)
        // A hash with field TTLs as the release candidates of Redis 7.4 wrote it.
        let hash: [UInt8] = [22, 1, 0, 1, UInt8(ascii: "f"), 1, UInt8(ascii: "v")]
        expectEqual(subject.write("restore c 0", payload(hash, version: 12)) == "+OK\r\n", format == 3)
    }

    @Test(arguments: [2, 3] as [UInt8]) func restoreCapsEntriesReadOnlyInNewEntries(format: UInt8) {
        let body = Subject(format: 2, Self.stream + ["xgroup create s g 0 entriesread 9"]).dumpBody("s")
        let subject = Subject(format: format)
        expectEqual(subject.write("restore s 0", payload(body, version: 10)), "+OK\r\n")
        expectEqual(subject.entriesRead(), format == 2 ? 9 : 5)
    }

    @Test func laterParametersStayUnknown() {
        let subject = Subject(format: 2)
        #expect(subject.write("kv.set-parameter notify-keyspace-events KEA").contains("is not a parameter of the cluster"))
        expectEqual(subject.write("kv.set-parameter set-max-intset-entries 7"), "+OK\r\n")
    }
}
