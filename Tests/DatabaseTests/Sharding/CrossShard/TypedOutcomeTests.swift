import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// What a shard or an origin does next depends on codes, and never on the words of an error.
@Suite struct TypedOutcomeTests {
    private func cause(of reply: String, isTyped: Bool) -> RetryCause? {
        Array(reply.utf8).withView {
            if case .retry(let cause, _) = TransactionOutcome($0, isTyped: isTyped) { cause } else { nil }
        }
    }

    @Test func theCodeAloneDecidesARetry() {
        expectEqual(cause(of: ":-3\r\n-ERR other words\r\n", isTyped: true), .otherReplies)
        expectEqual(cause(of: ":-4\r\n-ERR other words\r\n", isTyped: true), .largeElements)
        expectEqual(cause(of: "-\(ErrorText.otherReplies(limit: 1))\r\n", isTyped: true), nil)
        expectEqual(cause(of: ":-9\r\n-ERR other words\r\n", isTyped: true), nil)
    }

    @Test func aVoteTellsAFullShardFromAnExhaustedOneInAnyWords() {
        for memory in [ShardMemory.available, .full("OOM a"), .exhausted("OOM a"), .full(ErrorText.drainLimit(MemoryBudget()))] {
            expectEqual(memory.encoded(isTyped: true).withView { ShardMemory(encoded: $0, isTyped: true) }, memory)
        }
    }

    /// These errors are replicated state, so their words can change only together with a cluster version.
    @Test(arguments: ["", TransactionItem.abortPrefix]) func theErrorsOfUntypedTransactionsKeepTheirWords(prefix: String) {
        expectEqual(cause(of: "-\(prefix)\(ErrorText.otherReplies(limit: 1))\r\n", isTyped: false), .otherReplies)
        let refusals = ["elements", "values"].map { "-\(prefix)\(CrossShardParameters().refusal(ofLarge: $0))\r\n" }
        expectEqual(refusals.map { cause(of: $0, isTyped: false) }, [.largeElements, nil])
        let exhausted = ErrorText.drainLimit(MemoryBudget())
        expectEqual(UntypedTransactions.memory(exhausted), .exhausted(exhausted))
    }

    @Test(arguments: [false, true], 0..<4) func optionsAreReadAsWritten(isTyped: Bool, kind: Int) throws {
        var options = TransactionOptions(
            workBytes: 8 << 20, home: kind == 0 ? nil : ShardID(249), isRun: kind == 1, isGroup: kind == 2,
            allowsFragments: kind == 3)
        (options.isTyped, options.copiesElements, options.allowsFilters) = (isTyped, kind > 1, kind % 2 == 1)
        let read: TransactionOptions? = ByteBuffer.bytes(options.append).withView {
            var reader = ByteReader($0)
            return TransactionOptions(&reader).flatMap { reader.remaining == 0 ? $0 : nil }
        }
        expectEqual("\(try #require(read))", "\(options)")
    }

    @Test(arguments: [false, true]) func aShardsCauseReachesTheOrigin(isTyped: Bool) {
        let cluster = ThreeShards.withOptions(reloads: true)
        cluster.options?.isTyped = isTyped
        for shard in cluster.shards { shard.run("kv.set-parameter cross-shard-max-bytes 128") }
        cluster.run("rpush a " + String(repeating: "x", count: 200))
        expectLines([cluster.call("lmove a b left left")], (isTyped ? ":-4|" : "") + "-CROSSSLOT the elements…")
    }
}
