/// A command on keys and values.
package struct DataCommand: Sendable {
    package let isWrite: Bool
    /// The keys among a call's arguments.
    package let keys: @Sendable (Words) -> [String]
    let body: @Sendable (inout Databases, _ database: Int, Words) -> Answer

    /// - Parameter name: in upper case.
    package static func named(_ name: String) -> DataCommand? { table[name] }

    private static let table: [String: DataCommand] = [
        "GET": DataCommand(isWrite: false, keys: { [$0[1]] }) { data, database, words in
            if case .string(let text) = data.keys[database]?[words[1]]?.value { .text(text) } else { .null }
        },
        "SET": DataCommand(isWrite: true, keys: { [$0[1]] }) { data, database, words in
            let expiryTime: Int? = words.count == 5 ? Int(words[4]).map { data.now + $0 } : nil
            data.set(words[1], in: database, to: Databases.Stored(value: .string(words[2]), expiryTime: expiryTime), event: "set")
            return .ok
        },
    ]
}
