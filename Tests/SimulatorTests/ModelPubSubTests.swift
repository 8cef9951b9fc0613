import Testing

@testable import ReferenceModel
@testable import TestSupport

@Suite struct ModelPubSubTests {
    private struct Cluster {
        var model: Model = Model()
        /// What the last command pushed to any client, each as its words.
        var pushes: [String] = []

        @discardableResult mutating func run(_ command: String, by connection: UInt64 = 1, at seconds: Int = 0) -> Answer? {
            let operation: StoreOperation = StoreOperation(
                content: .command(command.split(separator: " ").map(String.init)), database: 8, usesRESP3: true)
            let item: LogEntry.Item = LogEntry.Item(
                client: ClientID(node: 1, incarnation: 1, connection: connection), number: model.index + 1,
                content: .operation(operation, userID: 0))
            var answer: Answer?
            pushes = []
            for (_, output) in model.apply(LogEntry(index: model.index + 1, term: 1, time: seconds * 1_000_000, items: [item])) {
                switch output {
                case .executed(_, let reply): answer = reply
                case .pushed(.live(let message, let topic)): note(Push.answer(for: message, on: topic))
                case .pushed(.replayed(let push)): note(push)
                default: Issue.record("unexpected \(output)")
                }
            }
            return answer
        }

        private mutating func note(_ push: Answer) {
            guard case .push(let parts) = push else { return }
            pushes.append(parts.map { if case .text(let text) = $0 { text } else { "?" } }.joined(separator: " "))
        }
    }

    @Test func publishReachesEachMatchingSubscriptionOnce() {
        var cluster: Cluster = Cluster()
        for command in ["PSUBSCRIBE n* x*", "SUBSCRIBE news news", "SSUBSCRIBE news"] { cluster.run(command, by: 2) }
        expectEqual(cluster.run("PUBLISH news a"), .integer(2))
        expectEqual(cluster.pushes, ["message news a", "pmessage n* news a"])
        expectEqual(cluster.run("SPUBLISH news b"), .integer(1))
        expectEqual(cluster.run("UNSUBSCRIBE", by: 2), .array([.push([.text("unsubscribe"), .text("news"), .integer(2)])]))
        expectEqual(cluster.run("PUBSUB NUMSUB news"), .array([.text("news"), .integer(0)]))
    }

    @Test(arguments: ["messages 2", "bytes 70", "seconds 1"]) func aTrimmedOffsetGetsAGapNotice(limit: String) {
        var cluster: Cluster = Cluster()
        cluster.run("KV.SET-PARAMETER pubsub-history-" + limit)
        for (second, text) in ["a", "b", "c"].enumerated() { cluster.run("PUBLISH news \(text)", at: second) }
        cluster.run("KV.SUBSCRIBE news FROM 1", at: 2)
        expectEqual(cluster.pushes, ["message __kv__:gap 2 news", "message news b", "message news c"])
        expectEqual(cluster.run("KV.SUBSCRIBE news FROM 5", at: 2)?.isError, true)
    }

    @Test func onlyEnabledEventClassesArePublished() {
        var cluster: Cluster = Cluster()
        cluster.run("KV.SET-PARAMETER notify-keyspace-events E$x")
        cluster.run("PSUBSCRIBE __key*", by: 2)
        cluster.run("SET key 1 PX 500")
        expectEqual(cluster.pushes, ["pmessage __key* __keyevent@8__:set key"])
        cluster.run("PING", at: 1)
        expectEqual(cluster.pushes, ["pmessage __key* __keyevent@8__:expired key"])
        expectEqual(cluster.model.pubSub.keyWrites.map(\.writer), [nil])
    }

    @Test func clientCachingAppliesToOneCommand() {
        var session: Session = Session()
        for words in [["CLIENT", "TRACKING", "ON", "OPTIN"], ["CLIENT", "CACHING", "YES"]] { _ = session.route(words) }
        expectEqual(session.tracking?.tracksReads, true)
        _ = session.route(["GET", "key"])
        expectEqual(session.tracking?.tracksReads, false)
    }
}
