import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

@Suite struct DefragmenterTests: ComponentSuite {
    /// Moves each block once, and overwrites the old one.
    private final class Mover: BlockMover {
        var copies: Set<UnsafeMutableRawPointer> = []
        var originals: [UnsafeMutableRawPointer: Int] = [:]

        deinit { for block in originals.keys { block.deallocate() } }

        func shouldMove(_ block: UnsafeMutableRawPointer, bytes: Int) -> Bool { !copies.contains(block) }

        func copy(_ block: UnsafeMutableRawPointer, bytes: Int) -> UnsafeMutableRawPointer? {
            let fresh = UnsafeMutableRawPointer.allocate(byteCount: bytes, alignment: 16)
            fresh.copyMemory(from: block, byteCount: bytes)
            copies.insert(fresh)
            originals[block] = bytes
            return fresh
        }

        func retire(_ block: UnsafeMutableRawPointer) {
            block.initializeMemory(as: UInt8.self, repeating: 0xDB, count: originals[block] ?? 0)
        }
    }

    private let driver = LogDriver()

    private func fill() {
        let calls = [
            "'set', i, i, 'ex', 9999", "'set', 'wide' .. i, long, 'ex', 9999", "'hset', 'small' .. i % 20, i, i",
            "'hset', 'hash', i, long", "'rpush', 'list', long", "'sadd', 'set', long .. i", "'zadd', 'zset', i, 'member' .. i",
            "'xadd', 'stream', i, 'field', long",
        ]
        for call in calls {
            driver.run(["eval", "local long = string.rep('x', 300) for i = 1, 700 do redis.call(\(call)) end", "0"])
        }
        for count in [3, 300_000] { driver.call("bf.insert filter\(count) capacity \(count) items a b c d") }
        for count in [3, 3000] { driver.call(bytes: Documents.restoring("json\(count)", Documents.records(count))) }
        for command in ["setrange long 20000 x", "move 5 3", "del 7 300 301 650", "hexpire hash 999 fields 1 9"] {
            driver.run(command)
        }
    }

    @Test func nearlyAllDataMovesAndStaysTheSame() {
        fill()
        let (digest, bytes, mover) = (driver.machine.digest(), driver.machine.usedMemory, Mover())
        var pass = Defragmenter()
        while pass.step(in: driver.machine, with: mover) {}
        let moved = mover.originals.values.reduce(0, +)
        #expect(bytes > 1 << 20 && moved > bytes / 100 * 85)
        expectEqual(driver.machine.digest(), digest)
        driver.checkInvariants()
        driver.run(["eval", "for i = 1, 700 do redis.call('set', i + 700, i, 'ex', 9999) redis.call('del', i) end", "0"])
        driver.checkInvariants()
        withExtendedLifetime(mover) {}
    }

    @Test func commandsAndAViewRunBetweenSteps() throws {
        fill()
        let (view, output) = (try #require(driver.machine.openView()), ByteBuffer())
        let (digest, mover) = (driver.machine.digest(), Mover())
        var (pass, step, isEncoded) = (Defragmenter(), 0, false)
        while !isEncoded {
            if !pass.step(in: driver.machine, with: mover) {
                pass = Defragmenter()
                mover.copies = []
            }
            step += 1
            driver.run(["del \(step)", "hdel hash \(step)", "lpop list", "copy zset other replace", "append long x"][step % 5])
            if step == 150 { driver.run("set set string") }
            isEncoded = view.encode(into: output, budgetBytes: 4000)
        }
        expectEqual(try EncodedState.load(output.view.array).get().digest(), digest)
        driver.checkInvariants()
        withExtendedLifetime(mover) {}
    }
}
