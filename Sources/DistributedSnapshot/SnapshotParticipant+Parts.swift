import Base

/// Completing a node's part, and concluding a snapshot on its initiator.
extension SnapshotParticipant {
    // MARK: Channels of a part

    /// Stops recording the channels from this source.
    mutating func endSource(_ source: Int, of position: Int, _ end: ChannelEnd) {
        check(open[position].part?.sources[source].end == nil, "a recording ends once")
        open[position].part?.sources[source].end = end
        open[position].part?.sources[source].endedAt = clock
        if open[position].part?.hasAllChannels == true { recordings -= 1 }
        if !end.isExact { open[position].part?.keptHold = false }
    }

    /// Discards this node's part.
    mutating func dropPart(_ index: Int) {
        guard let part = open[index].part else { return }
        recordedBytes -= part.recordedBytes
        if !part.hasAllChannels { recordings -= 1 }
        open[index].part = nil
        updateHold()
    }

    /// Hands a part to the caller once all its channels have ended and the local state is written.
    private mutating func completePart(_ index: Int) {
        guard var part = open[index].part, part.completed == nil, part.hasAllChannels, let written = part.written else { return }
        var summary = PartSummary(stateDigest: written.digest, stateBytes: written.bytes, isStrict: part.keptHold)
        var contents: [[UInt8]] = []
        recordedBytes -= part.recordedBytes
        for source in part.sources {
            summary.sources.append(IncomingSource(from: source.nodeIncarnation.node, end: source.end ?? .unknown))
            summary.incoming += source.channels
            contents += source.contents
        }
        summary.outgoing = part.outgoing
        for source in part.sources.indices { part.sources[source].contents = part.sources[source].contents.map { _ in [] } }
        part.completed = summary
        open[index].part = part
        let nodeIncarnation = NodeIncarnation(node, options.incarnation)
        let since = open[index].since
        effects.append(
            .partComplete(
                SnapshotPart(
                    id: open[index].id, nodeIncarnation: nodeIncarnation, summary: summary,
                    endedAfter: part.sources.map { ($0.endedAt ?? since) - since },
                    contents: contents)))
    }

    /// Reports the result of this node's part to the initiator.
    mutating func sendReport(_ index: Int, _ body: SnapshotReport.Body) {
        if open[index].report != nil { return }
        let report = SnapshotReport(id: open[index].id, nodeIncarnation: NodeIncarnation(node, options.incarnation), body: body)
        open[index].report = report
        if case .missing(let reason) = body {
            effects.append(.log("snapshot \(report.id): this node recorded no part: \(reason)"))
        }
        if open[index].marker.initiator == node {
            take(report, from: node)
        } else {
            send(.report(report), to: open[index].marker.initiator)
        }
    }

    // MARK: Holding replies

    mutating func startHolding(_ index: Int) {
        if open[index].part?.hasAllChannels == true { return }
        open[index].part?.isHolding = true
        updateHold()
    }

    mutating func updateHold() {
        for index in open.indices where open[index].part?.hasAllChannels == true { open[index].part?.isHolding = false }
        let holds = open.contains { $0.part?.isHolding == true }
        if holds && holdingSince == nil {
            holdingSince = clock
            effects.append(.holdReplies)
        } else if !holds && holdingSince != nil {
            holdingSince = nil
            effects.append(.releaseReplies)
        }
    }

    /// Ends a hold that has reached its time limit. Client latency takes priority over a strict cut.
    private mutating func limitHold() {
        guard let since = holdingSince, since + options.holdMax <= clock else { return }
        for index in open.indices where open[index].part?.isHolding == true {
            open[index].part?.isHolding = false
            open[index].part?.keptHold = false
            effects.append(.log("snapshot \(open[index].id) is not strict: the time limit for holding back replies was reached"))
        }
        updateHold()
    }

    // MARK: The initiator

    /// Handles a participant's report.
    mutating func take(_ report: SnapshotReport, from peer: NodeID) {
        if let end = concluded.first(where: { $0.id == report.id }) { return send(.end(end.id, end.outcome), to: peer) }
        guard let index = open.firstIndex(where: { $0.id == report.id }), peer == report.nodeIncarnation.node,
            let place = open[index].collection?.answers.firstIndex(where: { $0.nodeIncarnation.node == peer }),
            open[index].collection?.answers[place].report == nil
        else { return }
        if case .part = report.body, open[index].collection?.answers[place].nodeIncarnation != report.nodeIncarnation { return }
        open[index].collection?.answers[place].report = report
        open[index].progress.removeAll { $0.node == peer }
    }

    /// Handles the initiator's message that a snapshot has ended.
    mutating func take(end id: SnapshotID, _ outcome: SnapshotOutcome, from peer: NodeID) {
        if hasEnded(id) { return }
        if let index = open.firstIndex(where: { $0.id == id }) {
            if open[index].marker.initiator == peer { close(id, outcome) }
        } else {
            adopt(.ended(id))
        }
    }

    private mutating func concludeIfAnswered(_ id: SnapshotID) {
        guard let index = open.firstIndex(where: { $0.id == id }), let collection = open[index].collection else { return }
        let isLate = open[index].deadline <= clock
        if !isLate && collection.answers.contains(where: { $0.report == nil }) { return }
        let reports = collection.answers.map { nodeIncarnation, report in
            report ?? SnapshotReport(id: id, nodeIncarnation: nodeIncarnation, body: .missing(.noAnswer))
        }
        let manifest = SnapshotManifest(
            marker: open[index].marker, reports: reports, allowsPartial: collection.allowsPartial,
            shards: collection.shards)
        check(
            manifest.outcome != .complete || collection.answers.allSatisfy { $0.report != nil },
            "a snapshot is complete only if all nodes answered")
        for contradiction in manifest.contradictions {
            effects.append(.log("snapshot \(id) is inconsistent: \(contradiction)"))
        }
        effects.append(.finished(manifest))
        announceEnd(id, manifest.outcome)
        close(id, manifest.outcome)
    }

    mutating func announceEnd(_ id: SnapshotID, _ outcome: SnapshotOutcome) {
        check(!concluded.contains { $0.id == id }, "a snapshot is concluded once")
        concluded.append((id, outcome))
        if concluded.count > options.endedMax { concluded.removeFirst() }
        broadcast(.end(id, outcome))
    }

    // MARK: Ending a snapshot

    /// Ends a snapshot on this node.
    mutating func close(_ id: SnapshotID, _ outcome: SnapshotOutcome) {
        guard let index = open.firstIndex(where: { $0.id == id }) else { return }
        dropPart(index)
        open.remove(at: index)
        remember(id)
        effects.append(.ended(id, outcome))
    }

    mutating func remember(_ id: SnapshotID) {
        check(!ended.contains(id), "a snapshot ends once")
        ended.append(id)
        if ended.count > options.endedMax { floor = max(floor, ended.removeFirst()) }
    }

    // MARK: Time

    /// When `tick` is due next.
    package var nextDeadline: Instant {
        var next = Instant.never
        if let since = holdingSince { next = since + options.holdMax }
        for snapshot in open {
            if let part = snapshot.part, !part.hasAllChannels { next = min(next, snapshot.channelsDeadline) }
            next = min(next, snapshot.collection == nil ? snapshot.forgottenAt : snapshot.deadline)
        }
        return next
    }

    /// Handles the deadlines that have passed.
    package mutating func tick(now: Instant) {
        advance(now)
        finishStep()
    }

    /// Runs after each step. It ends recordings that cannot continue, hands over complete parts, and concludes snapshots whose
    /// reports are all in.
    mutating func finishStep() {
        for index in open.indices {
            stopWaitingForGonePeers(index)
            completePart(index)
        }
        updateHold()
        limitHold()
        for snapshot in open {
            if snapshot.collection != nil {
                concludeIfAnswered(snapshot.id)
            } else if snapshot.forgottenAt <= clock {
                close(snapshot.id, .unknown)
            } else if let initiator = snapshot.marker.member(snapshot.marker.initiator), isGone(initiator.nodeIncarnation) {
                // The initiator restarted and forgot the snapshot, but it may have concluded it first. So the outcome is unknown.
                close(snapshot.id, .unknown)
            }
        }
    }

    private mutating func stopWaitingForGonePeers(_ index: Int) {
        let isLate = open[index].channelsDeadline <= clock
        if let part = open[index].part {
            for (number, source) in part.sources.enumerated() where source.end == nil {
                if isGone(source.nodeIncarnation) {
                    markCoverage("sourceRestarted")
                    endSource(number, of: index, .restarted)
                } else if isLate {
                    endSource(number, of: index, .timeLimit)
                }
            }
        }
        guard let collection = open[index].collection else { return }
        for (place, answer) in collection.answers.enumerated() where answer.report == nil && isGone(answer.nodeIncarnation) {
            let report = SnapshotReport(id: open[index].id, nodeIncarnation: answer.nodeIncarnation, body: .missing(.restarted))
            open[index].collection?.answers[place].report = report
        }
    }
}
