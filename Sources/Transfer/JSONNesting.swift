import Base
import Database

/// Coracle and Valkey store JSON documents with 128 levels of arrays and objects. Redis refuses them, and doesn't start from an RDB file
/// that has one.
enum JSONNesting {
    private static let redisLevelsMax: Int = 127

    /// - Parameter value: what follows the type in a DUMP payload or an RDB file.
    static func exceedsRedis(type: UInt8, _ value: ByteView) -> Bool {
        if type != RDBType.module2.byte { return false }
        let reader: RDBReader = RDBReader(value, expandedBytesMax: .max)
        defer { withExtendedLifetime(reader) {} }
        guard (try? reader.number()) == JSONModule.id | JSONModule.textVersion, (try? reader.number()) == JSONModule.stringOpcode,
            let text = try? reader.string(), text.count > 2 * redisLevelsMax
        else { return false }
        var (levels, offset, isInString): (Int, Int, Bool) = (0, 0, false)
        while offset < text.count && levels <= redisLevelsMax {
            switch Unicode.Scalar(text[offset]) {
            case "\\": offset += 1
            case "\"": isInString.toggle()
            case "[", "{": levels += isInString ? 0 : 1
            case "]", "}": levels -= isInString ? 0 : 1
            default: break
            }
            offset += 1
        }
        return levels > redisLevelsMax
    }

    /// The beginning of an error message.
    static func problem(of key: String) -> String {
        "can't export \(key): its JSON document has \(redisLevelsMax + 1) levels of nesting, and Redis loads at most "
            + "\(redisLevelsMax). Flatten it"
    }
}
