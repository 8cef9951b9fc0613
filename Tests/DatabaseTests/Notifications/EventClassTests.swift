import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct EventClassTests {
    @Test func eachLetterEnablesOnlyItsOwnEvents() {
        let classes: KeyValuePairs<String, String> = [
            "g": "expire", "$": "set", "l": "lpush", "s": "sadd", "h": "hset", "z": "zadd", "x": "expired", "e": "", "t": "xadd",
            "m": "keymiss", "d": "", "n": "new new new new new new",
        ]
        for (letter, events) in classes {
            let driver: LogDriver = LogDriver("kv.set-parameter notify-keyspace-events E\(letter)", "psubscribe *")
            for command in ["set k v px 1", "lpush l v", "sadd s v", "hset h f v", "zadd z 1 v", "xadd t 1 f v", "get none"] {
                driver.run(command)
            }
            driver.advance(milliseconds: 2)
            // A delivery ends with `__keyevent@0__:EVENT KEY`.
            let names: [Substring] = driver.takeDeliveries().map { $0.split(separator: ":")[2].prefix { $0 != " " } }
            expectEqual(names.joined(separator: " "), events, "\(letter)")
        }
    }
}
