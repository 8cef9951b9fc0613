/// The version of Redis whose commands and replies are the target; clients and scripts choose features by it.
package enum RedisVersion {
    /// As HELLO and INFO report it.
    package static let text = "7.2.4"
    /// As scripts compare it: a byte for each part.
    package static let number = text.split(separator: ".").reduce(0) { $0 << 8 | (Int($1) ?? 0) }
}
