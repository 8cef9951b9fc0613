import Base

/// The system keys of cached scripts and function libraries (`ScriptCache`).
struct ScriptSystemTable: SystemTable {
    static let kind = SystemKeyKind.script

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        if key.count < 2 { return false }
        // Any library source is accepted: one that fails to load just has no functions.
        if key[0] == UInt8(ascii: "f") { return true }
        if key[0] == UInt8(ascii: "u") { return value.count == 8 && value.integer(at: 0, as: UInt64.self) <= state.changes }
        return key[0] == UInt8(ascii: "s") && value.count >= ScriptCache.headBytes && value[0] <= 1
            && value.integer(at: 1, as: UInt64.self) <= state.changes
    }

    static func index(_ execution: Execution) { execution.indexScripts() }
}
