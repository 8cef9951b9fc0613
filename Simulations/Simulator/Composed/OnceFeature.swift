import ReferenceModel

/// KV.ONCE around commands and transactions. All clients share the ids, so retries come from other users, nodes and protocol
/// versions, and while the first attempt is in flight or blocked.
final class OnceFeature: Component, Feature {
    static let name: String = "once"

    /// Every step so far; each has an id of its own.
    private var steps: [[Words]] = []
    /// The last step of each client, until it has a reply.
    private var unanswered: [Int: [Words]] = [:]

    func drawCommand(_ draw: Draw) -> Words? {
        if draw.oneIn(3), let step = earlierStep(draw), step.count == 1 { return step[0] }
        let inner: Words = draw.oneIn(30) ? draw.choice([["NOSUCH"], ["PING"], ["UNWATCH"]]) : draw.without(self).anyCommand()
        steps.append([["KV.ONCE", drawID(draw)] + inner])
        return steps.last?[0]
    }

    func drawStep(_ draw: Draw) -> [Words] {
        let step: [Words]
        if let lost = unanswered[draw.client.index] ?? (draw.oneIn(4) ? earlierStep(draw) : nil) {
            step = lost
        } else if draw.oneIn(2) {
            step = drawCommand(draw).map { [$0] } ?? []
        } else {
            step = TransactionFeature.block(draw) + [["KV.ONCE", drawID(draw), "EXEC"]]
            steps.append(step)
        }
        unanswered[draw.client.index] = unanswered[draw.client.index] == nil ? step : nil
        return step.count > 1 && draw.oneIn(3) ? [["WATCH", draw.anyKey()], draw.anyCommand()] + step : step
    }

    func noteReply(_ reply: Reply, to words: Words, _ client: Client) {
        if unanswered[client.index]?.last == words { unanswered[client.index] = nil }
    }

    /// Usually a recent step. An old one may have expired.
    private func earlierStep(_ draw: Draw) -> [Words]? {
        steps.isEmpty ? nil : draw.choice(draw.oneIn(4) ? steps : steps.suffix(3))
    }

    private func drawID(_ draw: Draw) -> String { (draw.oneIn(6) ? earlierStep(draw)?.last?[1] : nil) ?? "id\(steps.count)" }
}
