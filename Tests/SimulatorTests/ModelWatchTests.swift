import Testing

@testable import ReferenceModel
@testable import TestSupport

@Suite struct ModelWatchTests {
    /// After DISCARD, the log still has the watch for a moment.
    @Test func aReadOnlyTransactionIgnoresDiscardedWatches() {
        var model = Model(frozenAt: 1)
        for words in [["WATCH", "a"], ["SET", "a", "1"]] { _ = model.executeAlone(.command(words), in: 8, usesRESP3: false) }
        let content = StoreOperation.Content.transaction([["GET", "a"]], watches: false, onceID: nil)
        let operation = StoreOperation(content: content, database: 8, usesRESP3: false)
        expectEqual(model.read(operation, by: ClientID(node: 1, incarnation: 1, connection: 1), userID: 0), .array([.text("1")]))
    }
}
