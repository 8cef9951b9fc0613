import Base
import Testing

@testable import Node
@testable import TestSupport

@Suite struct KeyspaceEventMessageTests {
    private func key(_ channel: String, _ text: String) -> String? {
        let message = ["message", channel, text].reduce("*3\r\n") { $0 + "$\($1.utf8.count)\r\n\($1)\r\n" }
        return Array(message.utf8).withView { KeyspaceEventMessage($0)?.key.text }
    }

    @Test func everyChannelGivesItsKey() {
        for (channel, text) in [
            ("__keyspace@0__:a|b:c", "hset"), ("__keyevent@0__:hset", "a|b:c"), ("__subkeyspace@0__:a|b:c", "hset|1:f"),
            ("__subkeyevent@0__:hset", "5:a|b:c|1:f"), ("__subkeyspaceitem@0__:a|b:c\nf\ng", "hset"),
            ("__subkeyspaceevent@0__:hset|a|b:c", "1:f"),
        ] { expectEqual(key(channel, text), "a|b:c", "\(channel)") }
        for text in ["", "9:a", "-1:a", "x:a"] { expectEqual(key("__subkeyevent@0__:hset", text), nil) }
        expectEqual(key("news:today", "a"), nil)
    }
}
