import Base
import Consensus
import HTTP

/// A request of somebody who looks at the node with HTTP. Numbers don't come again in a run.
package struct WebRequestID: Hashable, Comparable, Sendable {
    package let rawValue: UInt64
    package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: WebRequestID, b: WebRequestID) -> Bool { a.rawValue < b.rawValue }
}

/// What a node tells with HTTP (`kvd --http`). Nothing that is asked changes anything. The driver has the sockets and the heads of requests; here is what a path
/// means.
extension Node {
    /// Answers a request, now or when a majority has been heard.
    func asked(_ request: WebRequestID, _ path: String) {
        switch path {
        case "/": answer(request, WebPage.response(nonce: random.next()))
        case "/health": answer(request, HTTPResponse(.ok, "alive\n"))
        case "/ready": askIfReady(request)
        case "/metrics":
            countAnswered()
            answer(request, HTTPResponse(.ok, type: Metrics.type, Metrics.text(FigureSource(self, for: nil))))
        case "/cluster.json":
            countAnswered()
            recentTimes.turn(now.instant)
            noteActivity()
            answer(request, HTTPResponse(.ok, type: "application/json", ClusterPicture(self).text))
        default: answer(request, HTTPResponse(.notFound, "here are / and /health, /ready, /metrics, /cluster.json\n"))
        }
    }

    private func answer(_ request: WebRequestID, _ response: HTTPResponse) { effects.answers.append((request, response)) }

    // MARK: ready

    /// How long a majority may take to confirm that a read would be served.
    private static let readyTime = Nanoseconds.milliseconds(1_000)

    /// A node is ready when it serves reads as they come: so it asks for the index of one, as for those of clients.
    private func askIfReady(_ request: WebRequestID) {
        let reason: String? =
            shutdown != nil
            ? "it is stopping"
            : !maySpeak || group.raft.isReturning || group.resync != nil
                ? "it is not whole yet"
                : group.leader == nil ? "no leader is known" : isStuckWithoutRoom ? "its disk is full" : nil
        if let reason { return answer(request, HTTPResponse(.unavailable, "not ready: \(reason)\n")) }
        readyRequests.append((request, until: now.instant + Node.readyTime))
        group.probe(request)
    }

    /// A read would have been served now.
    func confirmReady(_ request: WebRequestID) {
        guard let index = readyRequests.firstIndex(where: { $0.request == request }) else { return }
        readyRequests.remove(at: index)
        answer(request, HTTPResponse(.ok, "ready\n"))
    }

    func refuseOverdueProbes() {
        while let first = readyRequests.first, first.until <= now.instant {
            readyRequests.removeFirst()
            answer(first.request, HTTPResponse(.unavailable, "not ready: no majority has answered in time\n"))
        }
    }
}
