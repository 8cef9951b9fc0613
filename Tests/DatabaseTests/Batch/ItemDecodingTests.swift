import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The code that decodes and resolves each logged command, compared with the general code for the same job.
@Suite struct ItemDecodingTests {
    @Test func itemReaderReadsVariableIntegersAsByteReaderDoes() {
        var random = RandomGenerator(seed: 1)
        let pieces: [UInt8] = [0, 1, 2, 0x7F, 0x80, 0x81, 0xFF, 0xFF, 0xFF, 0x80, 0x80, 0x80]
        for _ in 0..<20_000 {
            let bytes = (0..<random.index(below: 13)).map { _ in pieces[random.index(below: pieces.count)] }
            bytes.withView { view in
                var (fast, general) = (ItemReader(view), ByteReader(view))
                let (value, expected) = (fast.variable(), general.variable())
                #expect(value == expected && (value == nil || fast.remaining == general.remaining), "\(bytes)")
            }
        }
    }

    @Test(arguments: [ClusterVersion.first, .newest]) func shortNamesResolveAsInTheWholeTable(version: ClusterVersion) {
        let table = CommandTable.standard.at(version)
        let map = ShortNameMap(table.commands, at: version)
        var found = 0
        for command in table.commands {
            let name = Array(command.name.utf8)
            // Each byte in the other case, without its letter bit, and missing; and the name with one more byte.
            var variants: [[UInt8]] = [name, name + [0x20], name + [name.last!]]
            for (index, byte) in name.enumerated() {
                for replacement: [UInt8] in [[byte ^ 0x20], [byte ^ 0x40], [byte ^ 0x60], []] {
                    var changed = name
                    changed.replaceSubrange(index...index, with: replacement)
                    variants.append(changed)
                }
            }
            for bytes in variants {
                bytes.withView { view in
                    guard let short = map.find(view)?.takeUnretainedValue() else { return }
                    found += 1
                    #expect(short === table.find(view), "\(bytes)")
                }
            }
        }
        #expect(found > 500 && map.find(ByteView("GeT"))?.takeUnretainedValue().name == "get")
    }

    @Test func itemsOfAnySizeAreAppliedInOrderAcrossBatches() {
        var random = RandomGenerator(seed: 2)
        let (payload, items) = (ByteBuffer(), ByteBuffer())
        CommandBatch.beginPayload(time: WallTime(microseconds: 1), seed: 2, to: payload)
        var expected: [[[UInt8]]] = []
        for _ in 0..<60 {
            // A batch of an earlier incarnation is skipped.
            let (count, isStale) = (
                [0, 1, 2, 15, 16, 17, 40][random.index(below: 7)], !expected.isEmpty && random.chance(1, in: 4)
            )
            let first = UInt64(expected.count + 1)
            items.removeAll()
            for _ in 0..<count {
                let words = (0..<(random.chance(1, in: 30) ? 600 : 1 + random.index(below: 4))).map { _ in
                    [UInt8](repeating: UInt8(truncatingIfNeeded: random.next()), count: [0, 1, 127, 128][random.index(below: 4)])
                }
                withArguments(words) { CommandBatch.appendItem(database: 0, connection: random.next(), arguments: $0, to: items) }
                if !isStale { expected.append(words) }
            }
            CommandBatch.appendBatchHeader(
                owner: NodeID(1), incarnation: Incarnation(isStale ? 1 : 2), first: first, count: count, byteCount: items.count,
                to: payload)
            payload.append(items.view)
        }
        let machine = StateMachine(seed: 1, table: .standard)
        var applied: [[[UInt8]]] = []
        machine.begin(payload: payload.view, index: LogIndex(1), term: Term(1))
        while machine.nextItem() {
            applied.append((0..<machine.arguments.count).map { machine.arguments[$0].array })
            machine.execute(reply: ReplyWriter(items, discards: true))
        }
        machine.end()
        #expect(applied.count > 300 && applied == expected)
    }
}
