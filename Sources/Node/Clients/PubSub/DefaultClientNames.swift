import Base
import Database

/// The names that libraries give to connections unless the application chooses one. They don't identify a subscriber: the next
/// process on the same host has the same name, and in a container also the same process ID.
enum DefaultClientNames {
    private static let patterns: [StaticString] = [
        // StackExchange.Redis, after the host's name.
        "*(SE.Redis-v*)", "StackExchange.Redis",
        "io*-cluster(subscriber)", "io*-cluster(ssubscriber)",
        "ActionCable-PID-[0-9]*", "Sidekiq-server-PID-[0-9]*", "Sidekiq-client-PID-[0-9]*",
        "Boost.Redis",
    ]

    static func contains(_ name: [UInt8]) -> Bool {
        name.withView { name in patterns.contains { globMatch(ByteView($0), name) } }
    }
}
