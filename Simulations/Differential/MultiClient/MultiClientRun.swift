import Base

/// A server with several connections.
package protocol MultiClientSubject: AnyObject {
    /// Drops all data and all connections, and opens new ones.
    func begin(_ sequence: MultiClientSequence) throws(SubjectError)
    /// Whether a connection is still waiting for a reply.
    func isWaiting(_ connection: Int) -> Bool
    /// Sends a command and waits until it has taken full effect. Returns what each connection received.
    func run(_ step: MultiClientStep) throws(SubjectError) -> [[[UInt8]]]
    /// The reply to a command sent on a separate control connection.
    func ask(_ step: Step) throws(SubjectError) -> [UInt8]
}

/// Runs a multi-connection sequence on two servers, and compares what each connection receives after every command.
package final class MultiClientRun {
    private let coracle: any MultiClientSubject
    private let peer: any MultiClientSubject
    /// Alters the output of Coracle's connections, to prove that the comparison detects it.
    package var injectedBug: (@Sendable ([[[UInt8]]]) -> [[[UInt8]]])?
    /// The numbers of commands compared, of commands that blocked, and of deliveries to a connection other than the sender.
    package private(set) var compared = 0
    package private(set) var waited = 0
    package private(set) var served = 0
    /// How often each tolerance applied.
    package private(set) var tolerances: [String: Int] = [:]
    private let isPeerRedis70: Bool

    package init(coracle: any MultiClientSubject, peer: any MultiClientSubject, newerPeer: NewerPeer? = nil) {
        isPeerRedis70 = newerPeer == nil
        self.coracle = coracle
        self.peer = peer
    }

    /// Runs a sequence; returns the first difference.
    package func run(_ sequence: MultiClientSequence) throws(SubjectError) -> Mismatch? {
        try peer.begin(sequence)
        try coracle.begin(sequence)
        for (index, step) in sequence.steps.enumerated() {
            // A blocked connection sends nothing.
            if peer.isWaiting(step.connection) { continue }
            let theirs = try peer.run(step)
            var ours = try coracle.run(step)
            if let injectedBug { ours = injectedBug(ours) }
            compared += 1
            waited += peer.isWaiting(step.connection) ? 1 : 0
            served += theirs.indices.count { $0 != step.connection && !theirs[$0].isEmpty }
            if !ours.indices.allSatisfy({ agree(ours[$0], theirs[$0], isSender: $0 == step.connection) }) {
                return mismatch(index, step.line, step.words[0].lowercasedText, shown(ours), shown(theirs))
            }
        }
        for step in MultiClientSequence.finalChecks {
            let (ours, theirs) = (try coracle.ask(step), try peer.ask(step))
            if ours != theirs {
                return mismatch(sequence.steps.count - 1, step.line, "final state", ours.literal, theirs.literal)
            }
        }
        return nil
    }

    /// Whether the bytes are a pub/sub message and not a reply.
    package static func isMessage(_ reply: [UInt8]) -> Bool {
        guard let kind = ReplyNode(reply)?.elements.first?.text else { return false }
        return ["message", "pmessage"].contains(String(decoding: kind, as: UTF8.self))
    }

    /// Compares what one connection received.
    private func agree(_ ours: [[UInt8]], _ theirs: [[UInt8]], isSender: Bool) -> Bool {
        if ours == theirs { return true }
        guard isPeerRedis70, ours.count == theirs.count else { return false }
        if isSender {
            let repliesFirst: [[UInt8]] = theirs.filter { !Self.isMessage($0) } + theirs.filter(Self.isMessage)
            return tolerates(.ownMessage, if: ours == repliesFirst)
        }
        let isGone: Bool = zip(ours, theirs).allSatisfy {
            $0 == $1 || $0.starts(with: "-NOGROUP No such key".utf8) && Self.errorsForDeletedGroups.contains($1)
        }
        return tolerates(.deletedGroup, if: isGone)
    }

    private static let errorsForDeletedGroups: [[UInt8]] = [
        "-NOGROUP the consumer group this client was blocked on no longer exists\r\n".word,
        "-UNBLOCKED the stream key no longer exists\r\n".word,
    ]

    private func tolerates(_ tolerance: Tolerance, if applies: Bool) -> Bool {
        if applies { tolerances[tolerance.name, default: 0] += 1 }
        return applies
    }

    private func mismatch(_ index: Int, _ line: String, _ name: String, _ ours: String, _ theirs: String) -> Mismatch {
        Mismatch(index: index, line: line, name: name, ours: ours, theirs: theirs)
    }

    private func shown(_ replies: [[[UInt8]]]) -> String {
        let lines = replies.enumerated().flatMap { connection, replies in replies.map { "[\(connection)] \($0.literal)" } }
        return lines.isEmpty ? "(no output)" : lines.joined(separator: "\n")
    }

    /// The shortest sequence found that still shows the difference.
    package func shrink(_ sequence: MultiClientSequence, _ mismatch: Mismatch) throws(SubjectError) -> (
        MultiClientSequence, Mismatch
    ) {
        var (best, found) = (sequence, mismatch)
        best.steps = Array(best.steps.prefix(mismatch.index + 1))
        var part = max(1, best.steps.count / 2)
        while true {
            var begin = 0
            while begin < best.steps.count {
                var candidate = best
                candidate.steps.removeSubrange(begin..<min(begin + part, best.steps.count))
                if let again = try run(candidate), again.name == found.name {
                    candidate.steps = Array(candidate.steps.prefix(again.index + 1))
                    (best, found) = (candidate, again)
                } else {
                    begin += part
                }
            }
            if part == 1 { return (best, found) }
            part = (part + 1) / 2
        }
    }

    /// Formats a difference for the report.
    package static func report(_ title: String, _ sequence: MultiClientSequence, _ mismatch: Mismatch) -> String {
        let steps = sequence.steps.map { "    " + $0.line }
        let lines =
            ["\(title): '\(mismatch.name)' differs (RESP\(sequence.isRESP3 ? 3 : 2)), at \(mismatch.line):"] + steps
            + ["  Coracle:", mismatch.ours, "  Redis:", mismatch.theirs]
        return lines.joined(separator: "\n") + "\n"
    }
}
