import Base

extension Simulation {
    /// What the clients of the modelled keys have sent and seen so far (`History.json`).
    package var historyJSON: String { history.json { keys.name($0) } }
}

extension History {
    /// A JSON array in the shape of Jepsen's histories: an `invoke` for each command, and then `ok`, `fail` or `info`.
    ///
    /// A process has one command open there, and a pipeline several: so each command is a process, and names its connection.
    func json(keyName: (Int) -> [UInt8]) -> String {
        var events: [(order: UInt64, fields: String)] = []
        let end = operations.map { $0.answeredAt ?? $0.sentAt }.max() ?? Instant(nanoseconds: 0)
        for (number, operation) in operations.enumerated() {
            let words = operation.command.words(key: keyName(operation.key)).map(quoted)
            func add(_ type: String, _ order: UInt64?, _ time: Instant?, _ value: String) {
                let who = "\"process\":\(number),\"connection\":\(operation.connection)"
                let what = "\"f\":\(words[0].lowercased()),\"key\":\(words[1]),\"value\":\(value)"
                events.append(
                    (
                        order ?? mark + 1 + UInt64(number),
                        "\"time\":\((time ?? end).nanoseconds),\"type\":\"\(type)\",\(who),\(what)"
                    ))
            }
            add("invoke", operation.invoked, operation.sentAt, "[" + words.dropFirst(2).joined(separator: ",") + "]")
            switch operation.outcome {
            case .reply(let reply): add("ok", operation.returned, operation.answeredAt, value(reply))
            case .refused: add("fail", operation.returned, operation.answeredAt, "null")
            case .unknown, .pending: add("info", nil, nil, "null")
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

    /// A character for each byte.
    private func quoted(_ bytes: [UInt8]) -> String {
        var text = "\""
        for byte in bytes {
            if (0x20..<0x7F).contains(byte), byte != 0x22, byte != 0x5C {
                text.unicodeScalars.append(UnicodeScalar(byte))
            } else {
                text += (byte < 16 ? "\\u000" : "\\u00") + String(byte, radix: 16)
            }
        }
        return text + "\""
    }
}
