import Client

/// The fields of a reply to INFO.
package struct ServerInfo {
    package private(set) var fields: [String: String] = [:]

    package init(_ text: String) {
        for line in text.split(whereSeparator: \.isNewline) where !line.hasPrefix("#") {
            guard let colon = line.firstIndex(of: ":") else { continue }
            fields[String(line[..<colon])] = String(line[colon...].dropFirst())
        }
    }

    package subscript(name: String) -> String? { fields[name] }

    /// A numeric field; 0 if it is missing.
    package func number(_ name: String) -> Int { ServerInfo.count(fields[name]?[...]) }

    /// A number in a field such as `db0:keys=1,expires=0`; 0 if it is missing.
    package func number(_ part: String, in name: String) -> Int { ServerInfo.count(text(part, in: name)) }

    package func text(_ part: String, in name: String) -> Substring? {
        fields[name]?.split(separator: ",").first { $0.hasPrefix(part + "=") }?.dropFirst(part.count + 1)
    }

    /// The address in a field such as `slave0:ip=10.0.0.2,port=6379`.
    package func address(in name: String) -> Address? {
        guard let host = text("ip", in: name), let port = text("port", in: name).flatMap({ UInt16($0) }) else { return nil }
        return Address(host: String(host), port: port)
    }

    /// Limited, so that sums can't overflow.
    private static func count(_ text: Substring?) -> Int { text.flatMap { Int($0) }.map { max(0, min($0, 1 << 50)) } ?? 0 }

    /// The databases that have keys, in order.
    package var databases: [(number: Int, keys: Int)] {
        fields.keys.compactMap { name in
            name.hasPrefix("db") ? Int(name.dropFirst(2)).map { (number: $0, keys: number("keys", in: name)) } : nil
        }.filter { $0.keys > 0 }.ordered { $0.number < $1.number }
    }

    package var keyCount: Int { databases.reduce(0) { $0 + $1.keys } }
}
