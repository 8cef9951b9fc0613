import Base

/// The export formats of a history. Both follow Jepsen: an `invoke` event for each command, then `ok`, `fail` or `info`.
package enum HistoryForm: String, CaseIterable, Sendable {
    /// All commands on the modelled keys, for a checker that is given a model of them.
    case commands
    /// The appends to the ledger and its reads, as the transactions of Elle's `list-append`.
    case listAppend = "list-append"
}

extension Simulation {
    /// What the clients of the modelled keys have sent and seen so far.
    package func historyJSON(_ form: HistoryForm) -> String {
        let (history, keys, initial) = (workloads.keys.history, workloads.keys.keys, workloads.keys.initial)
        return switch form {
        case .commands: history.commandsJSON { keys.name($0) }
        // Skip an inherited ledger: the appends that built it are not in this history.
        case .listAppend: history.listAppendJSON { keys.uses[$0] == .ledger && initial.values[$0] == .absent }
        }
    }
}

extension History {
    func commandsJSON(keyName: (Int) -> [UInt8]) -> String {
        json { operation, reply, isInvocation in
            let words = operation.command.words(key: keyName(operation.key)).map(quoted)
            let said = isInvocation ? "[" + words.dropFirst(2).joined(separator: ",") + "]" : reply.map(value) ?? "null"
            return "\"f\":\(words[0].lowercased()),\"key\":\(words[1]),\"value\":\(said)"
        }
    }

    func listAppendJSON(isLedger: (Int) -> Bool) -> String {
        json { operation, reply, _ in
            guard isLedger(operation.key) else { return nil }
            let step: String
            switch (operation.command, reply) {
            case (.append(let token), _): step = "\"append\",\(operation.key),\(quoted(token.dropLast()))"
            case (.get, .bulk(let ledger)):
                let tokens = ledger.split(separator: UInt8(ascii: ";")).map { quoted(Array($0)) }
                step = "\"r\",\(operation.key),[\(tokens.joined(separator: ","))]"
            case (.get, _): step = "\"r\",\(operation.key),null"
            default: return nil
            }
            return "\"f\":\"txn\",\"value\":[[\(step)]]"
        }
    }

    /// A JSON array of events. A Jepsen process has one command in flight, but a pipeline has several. So each command is its own
    /// process and names its connection.
    ///
    /// - Parameter describe: returns the event's fields that describe the command; nil to omit the command.
    private func json(_ describe: (Operation, Reply?, _ isInvocation: Bool) -> String?) -> String {
        var events: [(order: UInt64, fields: String)] = []
        let end = operations.map { $0.answeredAt ?? $0.sentAt }.max() ?? Instant(nanoseconds: 0)
        for (number, operation) in operations.enumerated() {
            func add(_ type: String, _ order: UInt64?, _ time: Instant?, _ reply: Reply? = nil) {
                guard let what = describe(operation, reply, type == "invoke") else { return }
                let who = "\"process\":\(number),\"connection\":\(operation.connection)"
                let fields = "\"time\":\((time ?? end).nanoseconds),\"type\":\"\(type)\",\(who),\(what)"
                events.append((order ?? mark + 1 + UInt64(number), fields))
            }
            add("invoke", operation.invoked, operation.sentAt)
            switch operation.outcome {
            case .reply(let reply): add("ok", operation.returned, operation.answeredAt, reply)
            case .refused: add("fail", operation.returned, operation.answeredAt)
            case .unknown, .pending: add("info", nil, nil)
            }
        }
        let lines = events.sorted { $0.order < $1.order }.enumerated().map { "{\"index\":\($0),\($1.fields)}" }
        return "[\n" + lines.joined(separator: ",\n") + "\n]\n"
    }

    private func value(_ reply: Reply) -> String {
        switch reply {
        case .simple(let bytes), .bulk(let bytes): quoted(bytes)
        case .error(let bytes): "{\"error\":\(quoted(bytes))}"
        case .integer(let number): "\(number)"
        case .null: "null"
        case .array(let elements): "[" + elements.map(value).joined(separator: ",") + "]"
        }
    }

    /// A JSON string with one character per byte.
    private func quoted(_ bytes: [UInt8]) -> String {
        String(bytes.map { Character(UnicodeScalar($0)) }).quotedAsJSON(inASCII: true)
    }
}
