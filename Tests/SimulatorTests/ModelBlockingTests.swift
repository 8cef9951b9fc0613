import Testing

@testable import ReferenceModel
@testable import TestSupport

/// The reference model's transactions, scripts, KV.ONCE and blocking commands, against the documented behaviour.
@Suite struct ModelBlockingTests {
    private final class Log {
        var model: Model = Model()
        var milliseconds: Int = 1_000
        /// The replies of the last entry to clients that were blocked, by connection.
        var unblocked: [UInt64: Answer] = [:]

        @discardableResult func apply(_ content: LogEntry.Item.Content, from connection: UInt64) -> Answer? {
            let client: ClientID = ClientID(node: 1, incarnation: 1, connection: connection)
            let item: LogEntry.Item = LogEntry.Item(client: client, number: model.index + 1, content: content)
            var reply: Answer?
            unblocked = [:]
            for (client, output) in model.apply(
                LogEntry(index: model.index + 1, term: 1, time: milliseconds * 1000, items: [item]))
            {
                if case .executed(_, let answer) = output { reply = answer }
                if case .unblocked(let answer) = output { unblocked[client.connection] = answer }
            }
            return reply
        }

        @discardableResult func run(_ content: StoreOperation.Content, from connection: UInt64 = 9) -> Answer? {
            apply(.operation(StoreOperation(content: content, database: 8, usesRESP3: false), userID: 0), from: connection)
        }

        @discardableResult func run(_ command: String, from connection: UInt64 = 9) -> Answer? {
            run(.command(command.split(separator: " ").map(String.init)), from: connection)
        }
    }

    private let log: Log = Log()
    private let watchedExec: StoreOperation.Content = .transaction([["PING"]], watches: true, onceID: nil)

    @Test func aBlockedClaimWakesWhenAnEntryBecomesIdle() {
        for command in ["XADD s 1 f v", "XGROUP CREATE s g 0", "XREADGROUP GROUP g a STREAMS s >"] { log.run(command) }
        log.run("XREADGROUP GROUP g b BLOCK 0 CLAIM 50 STREAMS s >", from: 1)
        for (time, woken) in [(1_049, 0), (1_050, 1)] {
            log.milliseconds = time
            log.run("PING")
            expectEqual(log.unblocked.count, woken)
        }
    }

    @Test func aChangeThatIsUndoneAbortsTheTransaction() {
        log.run("WATCH key", from: 1)
        log.run("WATCH other", from: 2)
        log.run(.transaction([["SET", "key", "text"], ["DEL", "key"]], watches: false, onceID: nil))
        expectEqual(log.run(watchedExec, from: 1), .nullArray)
        expectEqual(log.run(watchedExec, from: 2), .array([.status("PONG")]))
    }

    @Test func onlyAKeyThatExpiresAfterWatchAbortsTheTransaction() {
        log.run("SET key text PX 10")
        log.run("WATCH key", from: 1)
        log.milliseconds += 20
        log.run("WATCH key", from: 2)
        expectEqual(log.run(watchedExec, from: 1), .nullArray)
        expectEqual(log.run(watchedExec, from: 2), .array([.status("PONG")]))
    }

    @Test func aStoredReplyLastsForADay() {
        expectEqual(log.run("KV.ONCE id RPUSH list a"), .integer(1))
        expectEqual(log.run("KV.ONCE id RPUSH list a", from: 1), .integer(1))
        expectEqual(log.run("KV.ONCE id RPUSH list b")?.isError, true)
        log.milliseconds += 86_400_000
        expectEqual(log.run("KV.ONCE id RPUSH list a"), .integer(2))
    }

    @Test func aFailedCallEndsAScriptAndKeepsItsWrites() {
        expectEqual(log.run("EVALSHA \(Scripts.writing.sha1) 0 0"), .error("NOSCRIPT "))
        log.run(.command(["SCRIPT", "LOAD", Scripts.writing.text]))
        expectEqual(log.run("EVALSHA \(Scripts.writing.sha1) 0 0 call 3 SET key a call 1 NOSUCH call 3 SET key b")?.isError, true)
        expectEqual(log.run("GET key"), .text("a"))
    }

    @Test func blockedClientsAreServedInOrderAndInChains() {
        #expect(log.run("BLMOVE first second LEFT LEFT 0", from: 1) == nil)
        #expect(log.run("BLPOP first 0.01", from: 2) == nil)
        #expect(log.run("BRPOP second 0", from: 3) == nil)
        log.run("RPUSH first a")
        expectEqual(log.unblocked, [1: .text("a"), 3: .texts(["second", "a"])])
        log.milliseconds += 10
        log.run("PING")
        expectEqual(log.unblocked, [2: .nullArray])
    }

    @Test func allAttemptsWithOneIDGetTheSameElement() {
        for connection in 1...2 as ClosedRange<UInt64> { log.run("KV.ONCE id BLPOP list 0", from: connection) }
        log.run("RPUSH list a b")
        expectEqual(log.unblocked, [1: .texts(["list", "a"]), 2: .texts(["list", "a"])])
        #expect(log.model.blocking.deliveries.isEmpty)
    }

    @Test func unconfirmedElementsReturnToTheirPlaces() {
        log.run("RPUSH list a b c d e f")
        for command in ["BLPOP list 0", "BLMPOP 0 1 list LEFT COUNT 2", "BRPOP list 0", "BRPOP list 0"] {
            log.run(command, from: 1)
        }
        log.model.identifyDelivery(of: log.model.index, to: ClientID(node: 1, incarnation: 1, connection: 1), as: 7)
        log.apply(.internalCommand(code: 16, [[7]]), from: 0)
        log.apply(.internalCommand(code: 1, [[1]]), from: 0)
        expectEqual(log.run("LRANGE list 0 -1"), .texts(["a", "b", "c", "d", "f"]))
    }
}
