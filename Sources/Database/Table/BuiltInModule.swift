/// A Redis module whose commands Coracle has built in. Clients look for it in MODULE LIST and INFO before they use them.
package struct BuiltInModule: Sendable {
    package static let all: [BuiltInModule] = [
        BuiltInModule(name: "ReJSON", group: .json), BuiltInModule(name: "search", group: .search),
        BuiltInModule(name: "bf", group: .bloom),
    ]
    /// The version in Redis 8.8.
    package static let version: Int = 80800

    package let name: String
    let group: CommandGroup
}
