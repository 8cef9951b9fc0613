import Base
import Client
import RESP

/// A Redis master removes the expired keys that SCAN comes across, except during CLIENT PAUSE. Only then can expiry explain
/// why it counts more keys than it has returned.
enum WritePause {
    private static let wait: Nanoseconds = .milliseconds(2000)
    /// A master of a Redis Cluster redirects the names that it doesn't own.
    private static let namesMax: Int = 10_000

    /// Most versions don't show a pause in INFO. But it holds back PFCOUNT, which needs only the permission to read.
    ///
    /// - Parameter connection: is unusable afterwards.
    static func isActive(on connection: Connection) throws(Failure) -> Bool {
        _ = try connection.ask(["PING"], deadline: RedisSource.deadline)
        for _ in 0..<namesMax {
            let key: String = "kvctl-check-" + String(UInt64.random(in: 0...UInt64.max), radix: 16)
            do throws(Failure) {
                let reply: Reply = try connection.ask(["PFCOUNT", key], deadline: monotonicNow() + wait)
                if reply.errorCode != .moved { break }
            } catch {
                if error.isTimeout { return true }
                throw error
            }
        }
        return false
    }
}
