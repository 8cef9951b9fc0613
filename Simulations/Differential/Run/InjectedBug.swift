/// Deliberate bugs that prove that the comparison detects differences.
package enum InjectedBug {
    /// Makes lengths above 3 too small by one.
    package static let lengths: @Sendable (Step, [UInt8]) -> [UInt8] = { step, reply in
        let affected: Set<String> = ["hlen", "llen", "scard", "zcard", "strlen"]
        guard affected.contains(step.name), let length = ReplyNode(reply)?.integer, length > 3 else { return reply }
        return Word(":\(length - 1)\r\n".utf8)
    }

    /// Swaps the output of two clients.
    package static let swappedClients: @Sendable ([[[UInt8]]]) -> [[[UInt8]]] = { replies in
        let receivers = replies.indices.filter { !replies[$0].isEmpty }
        guard receivers.count > 1 else { return replies }
        var changed = replies
        changed.swapAt(receivers[0], receivers[1])
        return changed
    }
}
