import Database

// The data of the geo commands; their bodies are in Commands.
enum GeoCommands {
    private static let unit = "(M | KM | FT | MI)"
    private static let shape = "(BYRADIUS (radius:d \(unit)) | BYBOX (width:d height:d \(unit)))"
    private static let center = "(FROMMEMBER member | FROMLONLAT (longitude:d latitude:d))"
    private static let with = "[WITHCOORD] [WITHDIST] [WITHHASH]"

    private static let searchComplexity = """
        O(N + log M) for N members in the cells around the shape and M of the sorted set; with an order, O(N log N) more
        """

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "geoadd", "key:k [NX | XX] [CH] (longitude:d latitude:d member)...",
            arity: -5, [.write, .denyOOM], [.geo], keys: [.key(1, [.readWrite, .update])], group: .geo, since: "3.2.0",
            complexity: "O(log N) for each member",
            summary: "Adds members with longitude and latitude, or moves members that are there.", body: geoadd),
        CommandDefinition(
            "geodist", "key:k member1 member2 [M | KM | FT | MI]",
            arity: -4, [.readonly], [.geo], keys: [.key(1, [.readOnly, .access])], group: .geo, since: "3.2.0",
            complexity: "O(1)", summary: "Returns the distance of two members.", body: geodist),
        CommandDefinition(
            "geohash", "key:k [member...]",
            arity: -2, [.readonly], [.geo], keys: [.key(1, [.readOnly, .access])], group: .geo, since: "3.2.0",
            complexity: "O(1) for each member", summary: "Returns the geohash texts of members.", body: geohash),
        CommandDefinition(
            "geopos", "key:k [member...]",
            arity: -2, [.readonly], [.geo], keys: [.key(1, [.readOnly, .access])], group: .geo, since: "3.2.0",
            complexity: "O(1) for each member", summary: "Returns the longitudes and latitudes of members.", body: geopos),
        CommandDefinition(
            "georadius",
            "key:k longitude:d latitude:d radius:d \(unit) \(with) [COUNT (count:i [ANY])] [ASC | DESC] "
                + "[STORE key:k | STOREDIST key:k]",
            arity: -6, [.write, .denyOOM], [.geo], keys: [.key(1, [.readOnly, .access])] + targets(from: 6),
            group: .geo, since: "3.2.0", complexity: searchComplexity,
            summary: "Finds members within a distance of a position; the old form of GEOSEARCH.",
            readsWithout: ["store", "storedist"], body: georadius),
        CommandDefinition(
            "georadius_ro",
            "key:k longitude:d latitude:d radius:d \(unit) \(with) [COUNT (count:i [ANY])] [ASC | DESC]",
            arity: -6, [.readonly], [.geo], keys: [.key(1, [.readOnly, .access])], group: .geo,
            since: "3.2.10", complexity: searchComplexity,
            summary: "Finds members within a distance of a position, and stores nothing.", body: georadiusRo),
        CommandDefinition(
            "georadiusbymember",
            "key:k member radius:d \(unit) \(with) [COUNT (count:i [ANY])] [ASC | DESC] "
                + "[STORE key:k | STOREDIST key:k]",
            arity: -5, [.write, .denyOOM], [.geo],
            keys: [.key(1, [.readOnly, .access])] + targets(from: 5), group: .geo, since: "3.2.0", complexity: searchComplexity,
            summary: "Finds members within a distance of a member; the old form of GEOSEARCH.",
            readsWithout: ["store", "storedist"], body: georadiusbymember),
        CommandDefinition(
            "georadiusbymember_ro", "key:k member radius:d \(unit) \(with) [COUNT (count:i [ANY])] [ASC | DESC]",
            arity: -5, [.readonly], [.geo], keys: [.key(1, [.readOnly, .access])], group: .geo,
            since: "3.2.10", complexity: searchComplexity,
            summary: "Finds members within a distance of a member, and stores nothing.", body: georadiusbymemberRo),
        CommandDefinition(
            "geosearch", "key:k \(center) \(shape) [ASC | DESC] [COUNT (count:i [ANY])] \(with)",
            arity: -7, [.readonly], [.geo], keys: [.key(1, [.readOnly, .access])], group: .geo, since: "6.2.0",
            complexity: searchComplexity, summary: "Finds members in a circle or a rectangle.", body: geosearch),
        CommandDefinition(
            "geosearchstore",
            "destination:k source:k \(center) \(shape) [ASC | DESC] [COUNT (count:i [ANY])] [STOREDIST]",
            arity: -8, [.write, .denyOOM], [.geo],
            keys: [.key(1, [.overwrite, .update]), .key(2, [.readOnly, .access])], group: .geo, since: "6.2.0",
            complexity: searchComplexity, summary: "Stores the members in a circle or a rectangle.", body: geosearchstore),
    ]

    /// The key behind STORE or STOREDIST.
    private static func targets(from index: Int) -> [KeySpecification] {
        ["STORE", "STOREDIST"].map {
            KeySpecification(
                [.overwrite, .update], begin: .keyword($0, from: index), find: .range(last: 0, step: 1, limit: 0))
        }
    }
}
