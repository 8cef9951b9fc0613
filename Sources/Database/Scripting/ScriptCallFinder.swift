import Base

/// Searches a script's source for calls of node-specific commands, such as `redis.call('MEMORY', 'USAGE', key)`.
///
/// The result only selects the route that a node tries first, so it may be wrong in either direction. After a false positive, a
/// script that writes still goes through the log. After a false negative (a computed command name), the script goes through the
/// log, where the call gets an error.
package enum ScriptCallFinder {
    /// The flags that select a script's route: the declared ones, or `inspectsNode`.
    package static func routingFlags(of source: ByteView, _ header: ScriptHeader, _ table: CommandTable) -> ScriptFlags {
        if header.byteCount > 0 { return header.flags }
        var offset: Int = 0
        while let found = source.firstIndex(of: UInt8(ascii: "("), from: offset) {
            offset = found + 1
            guard found >= 4, source.slice(found - 4, 4).equalsIgnoringCase("call"), let name = literal(source, &offset),
                let outer = table.find(name)
            else { continue }
            let inner: Command? = outer.isContainer ? literal(source, &offset).flatMap { table.find($0, in: outer) } : nil
            if isNodeSpecific(inner ?? outer) { return .inspectsNode }
        }
        return []
    }

    /// False only if each `call` in the source is followed by the quoted name of a command that a full shard accepts. Unlike
    /// `routingFlags`, this decides a vote, so a change needs a new `ClusterVersion`.
    static func mayAddData(_ source: ByteView, _ table: CommandTable) -> Bool { mayCall(source, table) { $0.addsData } }

    static func mayWrite(_ source: ByteView, _ table: CommandTable) -> Bool {
        mayCall(source, table) { $0.flags.contains(.write) || $0.flags.contains(.mayReplicate) }
    }

    private static func mayCall(_ source: ByteView, _ table: CommandTable, where test: (Command) -> Bool) -> Bool {
        var offset: Int = 0
        while let found = source.firstIndex(of: UInt8(ascii: "c"), from: offset) {
            offset = found + 1
            guard found + 4 < source.count, source.slice(found, 4).equalsIgnoringCase("call") else { continue }
            offset = found + 5
            guard source[found + 4] == UInt8(ascii: "("), let name = literal(source, &offset), let command = table.find(name),
                !test(command), !command.subcommands.contains(where: test)
            else { return true }
        }
        return false
    }

    /// Reads the quoted name that follows any white space and commas.
    private static func literal(_ source: ByteView, _ offset: inout Int) -> ByteView? {
        var start: Int = offset
        while start < source.count, source[start] <= 0x20 || source[start] == UInt8(ascii: ",") { start += 1 }
        guard start < source.count, source[start] == UInt8(ascii: "'") || source[start] == UInt8(ascii: "\"") else { return nil }
        let rest: ByteView = source.slice(start + 1, min(32, source.count - start - 1))
        guard let count = rest.firstIndex(of: source[start]) else { return nil }
        offset = start + count + 2
        return rest.slice(0, count)
    }

    private static func isNodeSpecific(_ command: Command) -> Bool {
        if command.flags.contains(.noScript) { return false }
        if command.body != nil { return command.isNodeSpecific }
        switch command.kind {
        // `ScriptHost` answers these in the same way on every node.
        case .select, .ping, .echo, .wait, .keySlot, .clusterConnectionMode: return false
        // A container with a computed subcommand is more likely XINFO or OBJECT ENCODING than anything node-specific.
        default: return !command.isContainer || command.kind == .command
        }
    }
}
