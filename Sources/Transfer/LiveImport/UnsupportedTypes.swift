import Base
import Database
import RESP
import Structures

/// The types of Redis and Valkey that a live import can skip: arrays, and those of modules. Their commands write no other keys.
enum UnsupportedTypes {
    /// Suggestions and dictionaries, time series, cuckoo filters and other sketches. The commands of an unknown module may write
    /// any key, so they stop the import.
    private static let commandPrefixes: [StaticString] = ["ft.", "_ft.", "ts.", "cf.", "cms.", "tdigest.", "topk."]
    /// The writes of vector sets and arrays.
    private static let commands: [StaticString] = [
        "vadd", "vrem", "vsetattr", "ardel", "ardelrange", "arinsert", "armset", "arring", "arseek", "arset",
    ]

    /// Whether a reply to TYPE names such a type.
    static func includes(_ name: String) -> Bool { name != "none" && !ValueType.allCases.contains { "\($0.name)" == name } }

    /// Whether a live import can skip a type that `includes` names. The name of a module's type has nine characters.
    static func isSkippable(_ name: String) -> Bool { name == "array" || name.utf8.count == 9 }

    /// The name that TYPE gives such a value; nil for any other value.
    static func name(of type: RDBType, value: ByteView) -> String? {
        if type == .array { return "array" }
        guard type == .module2, let name = RDBFileReader.moduleName(of: value), includes(name) else { return nil }
        return name
    }

    /// Whether a reply to DUMP holds such a value.
    static func includes(payload: ByteView) -> Bool {
        guard !payload.isEmpty, let type = RDBType(rawValue: UInt16(payload[0])) else { return false }
        return name(of: type, value: payload.dropFirst(1)) != nil
    }

    /// Whether a command writes such a type. Any key that it creates is its first argument.
    static func areWritten(by arguments: Arguments, _ table: CommandTable) -> Bool {
        let word: ByteView = arguments[0]
        if word.equalsIgnoringCase("restore") { return arguments.count > 3 && includes(payload: arguments[3]) }
        return table.find(word) == nil && areWritten(by: word)
    }

    /// The same by the name of a command that Coracle lacks.
    static func areWritten(by word: ByteView) -> Bool {
        commands.contains { word.equalsIgnoringCase($0) }
            || commandPrefixes.contains { word.slice(0, min(word.count, $0.utf8CodeUnitCount)).equalsIgnoringCase($0) }
    }
}
