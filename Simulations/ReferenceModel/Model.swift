/// The replicated state that clients can observe, and how log entries change it.
package struct Model: Sendable {
    /// The databases of the clients that are compared with the model. No other client may use them.
    package static let databases: [Int] = [8, 9]
    /// Commands that the model executes whichever client sends them, spelled as in the log.
    static let clusterWideCommands: Set<String> = ["KV.SET-PARAMETER"]
    /// The model describes the rules of this cluster version and later ones.
    package static let firstClusterVersion: UInt64 = 5

    /// Who runs a command, and how.
    struct Caller {
        var client: ClientID
        var database: Int
        var usesRESP3: Bool
        var userID: UInt64
    }

    /// The last entry with commands that was applied.
    package private(set) var index: UInt64 = 0
    package private(set) var clusterVersion: UInt64 = 1
    /// The replicated parameters that were set, by name.
    package private(set) var parameters: [String: String] = [:]
    package internal(set) var data: Databases = Databases()
    /// What the current entry has produced so far.
    var outputs: [(client: ClientID, output: Output)] = []

    package init() {}

    /// Applies the next entry, and returns what the clients must receive, in order.
    package mutating func apply(_ entry: LogEntry) -> [(client: ClientID, output: Output)] {
        index = entry.index
        data.now = max(data.now, entry.time / 1000)
        for item in entry.items {
            switch item.content {
            case .operation(let operation, let userID):
                let answer: Answer? = execute(operation, by: item.client, userID: userID)
                outputs.append((item.client, .executed(operation, answer)))
            case .internalCommand(let code, let arguments): applyInternalCommand(code, arguments, from: item.client)
            case .incarnationBegins, .other: break
            }
            settle()
        }
        data.removeExpired()
        settle()
        defer { outputs = [] }
        return outputs
    }

    /// The reply to an operation that bypasses the log; nil if the operation may not do that.
    package func read(_ operation: StoreOperation, by client: ClientID, userID: UInt64) -> Answer? {
        let commands: [Words] =
            switch operation.content {
            case .command(let words): [words]
            case .transaction(let commands, let watches, let onceID): watches || onceID != nil ? [["EXEC"]] : commands
            }
        guard commands.allSatisfy(isReadOnly) else { return nil }
        var copy: Model = self
        return copy.execute(operation, by: client, userID: userID)
    }

    func isReadOnly(_ words: Words) -> Bool { DataCommand.named(words[0])?.isWrite == false }

    /// Returns nil if the operation blocks.
    private mutating func execute(_ operation: StoreOperation, by client: ClientID, userID: UInt64) -> Answer? {
        var caller: Caller = Caller(client: client, database: operation.database, usesRESP3: operation.usesRESP3, userID: userID)
        switch operation.content {
        case .command(let words): return call(words, &caller)
        case .transaction(let commands, _, _): return .array(commands.map { call($0, &caller) })
        }
    }

    /// Executes one command: on its own, in a transaction or in a script.
    mutating func call(_ words: Words, _ caller: inout Caller) -> Answer {
        switch words[0] {
        case "KV.SET-PARAMETER":
            for place in stride(from: 1, to: words.count - 1, by: 2) { parameters[words[place]] = words[place + 1] }
            return .ok
        case "SELECT":
            caller.database = Int(words[1]) ?? caller.database
            return .ok
        default: return data.execute(words, in: caller.database)
        }
    }

    private mutating func applyInternalCommand(_ code: UInt8, _ arguments: [[UInt8]], from sender: ClientID) {
        if code == 96 { clusterVersion = max(clusterVersion, arguments[0].number) }
    }

    /// Acts on the key changes of the last item.
    private mutating func settle() { data.changes = [] }
}
