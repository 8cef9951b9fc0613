import Client
import RESP
import Testing

@testable import TestSupport

@Suite struct ReplyErrorTests {
    private func error(_ text: String) -> Reply { .error(Array(text.utf8)) }

    @Test func onlyTheFirstWordOfAnErrorIsItsCode() {
        expectEqual(error("BUSYKEY Target key name already exists.").errorCode, .busyKey)
        expectEqual(error("ERR NOPERM").errorCode, .generic)
        expectEqual(Reply.bulk(Array("OOM is a value".utf8)).errorCode, nil)
        #expect(!Reply.bulk(Array("ERR no such key".utf8)).isRedisError(.noSuchKey))
        expectEqual(["BUSY x", "BUSYKEY x", "MASTERDOWN x"].map { error($0).isTemporaryError }, [true, false, true])
        expectEqual(["ERR a b", "OOM a b"].map { error($0).errorMessage }, ["a b", "OOM a b"])
    }

    @Test func accessAdviceDoesNotDependOnWording() {
        func advice(_ text: String) -> Substring? { Failure("TLS-host", greeting: error(text)).accessAdvice?.prefix(3) }
        expectEqual(["NOAUTH x", "WRONGPASS x", "NOPERM x", "ERR x"].map(advice), ["Log", "Log", "Log", "See"])
        expectEqual(["LOADING NOAUTH", "ERR unknown command", "ERR max number of clients reached"].compactMap(advice), [])
        let failures = [Failure("down"), Failure("node", reply: error("NOAUTH x"))]
        expectEqual(Failure("none responded", summarizing: failures).accessAdvice, failures[1].accessAdvice)
    }
}
