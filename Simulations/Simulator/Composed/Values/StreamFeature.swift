import ReferenceModel

/// Streams that grow long and keep their groups, because few other commands use their keys. Several clients block on each.
final class StreamFeature: Component, Feature {
    static let name: String = "consumerGroups"

    private var quota: Rehearsal.Quota = Rehearsal.Quota()

    private func drawKey(_ draw: Draw) -> String { draw.choice(["stream2", "stream2", "stream2", "stream0"]) }

    func drawCommand(_ draw: Draw) -> Words? { StreamDraw(draw, key: drawKey(draw)).command() }

    /// No other client changes this key, so the rehearsal is usually exact.
    func drawUrgentStep(_ draw: Draw) -> [Words]? {
        guard quota.take(draw, options) else { return nil }
        return Rehearsal.transaction(draw) { StreamDraw($0, key: "stream1\(draw.client.index)").command() }
    }

    func drawStep(_ draw: Draw) -> [Words] {
        let key: String = drawKey(draw)
        let stream: StreamDraw = StreamDraw(draw, key: key)
        switch draw.number(0...39) {
        case 0...1 where options.latencyBound == nil:
            return stream.fillingStep(entriesMax: draw.client.sendsLargeValues ? 60 : 12)
        case 2...5, 36...39: return Rehearsal.transaction(draw) { StreamDraw($0, key: key).command() }
        // `ParameterWorkload` must know every value that was set.
        case 6 where !options.changesParameters:
            let limit: Words = draw.choice([
                ["entries", "1"], ["entries", "3"], ["entries", "8"], ["entries", "0"], ["bytes", "200"],
            ])
            return [["KV.SET-PARAMETER", "stream-node-max-" + limit[0], limit[1]]]
        // A copy shares its pages with the original until one of them changes.
        case 7: return [["COPY", key, drawKey(draw), "REPLACE"]]
        case 8...13 where !options.omittedFeatures.contains(BlockingFeature.name):
            return [stream.blockingRead(milliseconds: draw.number(1...draw.choice([30, 150])))]
        case 14...19: return [stream.command(), stream.readBack()]
        default: return [stream.command()]
        }
    }
}
