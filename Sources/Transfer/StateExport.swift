import Base
import Client
import Database

/// Writes a state that is in memory to an RDB file.
package struct StateExport {
    package let version: UInt16
    package let account: KeyAccount
    package var keys: Int { account.written }
    package let libraries: Int
    package let omitted: OmittedDefinitions

    /// Publishes the file only after reading it back and decoding every value.
    ///
    /// - Parameter account: the keys that were read, and those that were removed from the state.
    package init(
        _ machine: StateMachine, account: KeyAccount, to file: NewFile, keepsFieldTTLs: Bool, tool: String, showsProgress: Bool
    )
        throws(Failure)
    {
        let fields: [(name: String, value: String)] = [
            ("redis-ver", RedisVersion.text), ("redis-bits", "64"), ("ctime", "\(machine.time.milliseconds / 1000)"),
            ("coracle-tool", tool),
        ]
        omitted = OmittedDefinitions(
            changeRules: machine.changeStreams.ruleCount,
            indexes: machine.search.catalog.all(.index).map { String(decoding: $0.name, as: UTF8.self) })
        let format = RDBViewFormat(of: machine, auxiliaryFields: fields, keepsFieldExpiries: keepsFieldTTLs)
        guard let view = machine.openView(as: format) else { unreachable("a restored state has no open views") }
        let keys: Int = (0..<Execution.databases).reduce(0) { $0 + machine.keyCount($1) }
        var bar = ProgressBar("exporting", isWanted: showsProgress)
        defer { bar.clear() }
        let buffer = ByteBuffer(capacity: 2 * ExportCommand.writeBytes)
        while !view.isComplete {
            _ = view.encode(into: buffer, budgetBytes: ExportCommand.writeBytes)
            try file.write(buffer.view)
            buffer.truncate(to: 0)
            bar.show(view.keysDone, of: view.keysTotal, keys: min(keys, view.keysDone))
        }
        var found = ExportDigest()
        var account: KeyAccount = account
        try file.finish { (content) throws(Failure) in
            do throws(RDBFileError) { found = try ExportDigest(reading: content) } catch {
                throw Failure("'\(file.path)' failed verification: \(error.text)")
            }
            try found.requireLoadable(file.path)
            account.written = found.keys
            try account.requireBalance("'\(file.path)' was not written")
        }
        (version, self.account, libraries) = (format.version, account, found.libraries)
    }
}
