import Base
import Consensus
import Database
import ReferenceModel

/// Compares the model's databases with a node's copy of them at the same log index. This also covers keys that no client reads.
struct ModelAudit {
    private let timeline: ModelTimeline
    private var nextSample: UInt64 = 0
    private var values: ValueAudit = ValueAudit()
    private var valuesIndex: LogIndex = .zero

    init(_ timeline: ModelTimeline) { self.timeline = timeline }

    /// Compares a state only if the log has grown by half since the last one, because a run may write hundreds of state files.
    mutating func sample(_ state: StateMachine, named name: @autoclosure () -> String) throws(Violation) {
        guard state.appliedIndex.rawValue >= nextSample, timeline.state(at: state.appliedIndex) != nil else { return }
        nextSample = state.appliedIndex.rawValue * 3 / 2
        try compare(state, named: name())
    }

    /// Reads every value and expiry time. The reads count in the state's statistics, so no client may use it afterwards.
    func compare(_ state: StateMachine, named name: @autoclosure () -> String) throws(Violation) {
        guard let model = timeline.state(at: state.appliedIndex), state.clusterVersion >= .floor else {
            return
        }
        for database in Model.databases {
            for (words, answer) in model.data.audit(of: database) {
                let received: TypedReply = StateReader(state).typedReply(to: words.map { Array($0.utf8) }, in: database)
                if received.matches(answer, usesRESP3: false) { continue }
                throw Violation(
                    .model,
                    "\(name()) at entry \(state.appliedIndex) answers \(words) in database \(database) with \(received), "
                        + "but the model gives \(answer)")
            }
        }
    }

    /// Call when a node has applied entries. It has no side effects on the node.
    mutating func observe(_ state: StateMachine, named name: @autoclosure () -> String) throws(Violation) {
        try compareCounts(state, named: name())
        // The digests show whether the other nodes agree with the first one that gets here.
        guard state.appliedIndex > valuesIndex, let model = timeline.state(at: state.appliedIndex) else { return }
        valuesIndex = state.appliedIndex
        if let difference = values.difference(between: state, and: model) {
            throw Violation(.model, "at \(name()) after entry \(state.appliedIndex), \(difference)")
        }
    }

    /// Checks at every eighth entry that expired keys and fields were removed, which replies don't show.
    private func compareCounts(_ state: StateMachine, named name: @autoclosure () -> String) throws(Violation) {
        // An entry removes a limited number of expired keys (docs/design.md, 4.7).
        guard state.appliedIndex.rawValue % 8 == 0, !state.hasExpiredKeys, let model = timeline.state(at: state.appliedIndex),
            state.clusterVersion >= .floor
        else { return }
        for database in Model.databases {
            let counts: [Int] = [state.keyCount(database), state.expiringKeyCount(database), state.expiringHashCount(database)]
            if counts == model.data.counts(of: database) { continue }
            throw Violation(
                .model,
                "\(name()) at entry \(state.appliedIndex) has \(counts) keys, TTLs and hashes with field TTLs in database "
                    + "\(database), but the model has \(model.data.counts(of: database))")
        }
    }
}
