/// The Redis module whose commands Coracle has built in. Clients look for it in MODULE LIST and INFO before they use JSON.
package enum BuiltInModule {
    package static let name: String = "ReJSON"
    /// The version in Redis 8.8.
    package static let version: Int = 80800
}
