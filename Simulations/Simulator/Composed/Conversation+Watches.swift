import ReferenceModel

/// A watch that a node keeps outside the log. Like a read, it began in some state while its WATCH was in flight.
struct LocalWatch {
    var earliest: WatchStart
    var latest: WatchStart
    /// False if its reply was suppressed, so that it may have been refused.
    var isCertain: Bool
}

// The model sees such watches only from their handover on. These checks cover their whole life.
extension Conversation {
    /// Call for an operation that has bypassed the log.
    func noteLocalWatches(_ operation: StoreOperation, _ request: Request, isCertain: Bool, _ inbox: ModelTimeline.Inbox) {
        guard case .command(let words) = operation.content, words[0] == "WATCH" else { return }
        let last: Int = inbox.outputs.first.map { $0.version - 1 } ?? timeline.latestVersion
        let first: Int = min(max(request.version, answeredVersion), last)
        for name in words.dropFirst() {
            inbox.localWatches.append(
                LocalWatch(
                    earliest: timeline[first].watchStart(of: name, in: operation.database),
                    latest: timeline[last].watchStart(of: name, in: operation.database), isCertain: isCertain))
        }
    }

    /// Whether the operation is an EXEC that its node has aborted without the log.
    func takeLocalAbort(_ received: TypedReply?, _ operation: StoreOperation, _ request: Request, _ inbox: ModelTimeline.Inbox)
        throws(Violation) -> Bool
    {
        guard case .transaction(_, true, nil) = operation.content, !inbox.localWatches.isEmpty,
            received?.matches(.nullArray, usesRESP3: session.usesRESP3) == true
        else { return false }
        try checkAbort(request, by: timeline.latestVersion, inbox)
        return true
    }

    /// Call for an operation that the log has executed in this version.
    func checkLocalWatches(
        _ operation: StoreOperation, _ answer: Answer?, at version: Int, _ request: Request, _ inbox: ModelTimeline.Inbox
    ) throws(Violation) {
        // The earlier watches were handed over with it, and the model has them all now.
        if case .command(let words) = operation.content, words[0] == "WATCH" { inbox.localWatches = [] }
        // KV.ONCE may repeat the reply of another attempt.
        guard case .transaction(_, true, nil) = operation.content, !inbox.localWatches.isEmpty else { return }
        if answer == .nullArray { return try checkAbort(request, by: version, inbox) }
        if let missed = inbox.localWatches.first(where: { $0.isCertain && timeline[version - 1].hasChanged($0.latest) }) {
            throw mismatch(request, "is executed, although \(missed.latest.name) has changed since WATCH", .transaction)
        }
    }

    private func checkAbort(_ request: Request, by version: Int, _ inbox: ModelTimeline.Inbox) throws(Violation) {
        if inbox.localWatches.contains(where: { timeline[version].hasChanged($0.earliest) }) { return }
        // A state file doesn't show whether a key has come and gone.
        let isUnknown: Bool =
            inbox.localWatches.contains { !$0.isCertain }
            || conditions.hasReplacedState(since: inbox.localWatches[0].earliest.index)
        if conditions.world.tolerates(.abortWithoutChange, if: isUnknown) { return }
        throw mismatch(request, "is aborted, although no watched key has changed", .transaction)
    }
}
