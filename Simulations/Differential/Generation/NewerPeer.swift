/// A reference server that is newer than the usual one, so that its newer commands and options can be compared.
package enum NewerPeer: String, CaseIterable, Sendable {
    /// Redis 8.8.
    case redis
    /// Valkey 9.1. The commands that it shares with Redis have other error texts, so they are compared with Redis.
    case valkey

    /// The additional shapes. Each family extends the family of the same name in `ShapeTable`.
    package var families: [ShapeFamily] {
        switch self {
        case .redis:
            [
                StringShapes.newerRedis, HashShapes.newerRedis, BitmapShapes.newerRedis, StreamShapes.newerRedis,
                SortedSetShapes.newerRedis,
            ]
        case .valkey: [StringShapes.newerValkey, HashShapes.newerValkey, SortedSetShapes.newerValkey, GeoShapes.newerValkey]
        }
    }

    /// Where Tests/Integration/install puts the server, relative to `.build`.
    package var program: String { "\(rawValue)/bin/\(rawValue)-server" }
}
