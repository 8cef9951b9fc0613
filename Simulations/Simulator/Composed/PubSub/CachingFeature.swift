import ReferenceModel

/// CLIENT TRACKING in all its modes. The other features provide the reads and writes.
final class CachingFeature: Component, Feature {
    static let name: String = "caching"

    /// The prefixes match no keys of other workloads.
    private static let modes: [Words] = [
        [], [], [], ["OPTIN"], ["OPTOUT"], ["BCAST", "PREFIX", "string1"], ["BCAST", "PREFIX", "list0", "PREFIX", "hash0"],
        ["BCAST", "PREFIX", "string0", "PREFIX", "zset0", "PREFIX", "list1"],
    ]
    private static let invalidModes: [Words] = [
        ["PREFIX", "list"], ["BCAST", "OPTIN"], ["OPTIN", "OPTOUT"], ["BCAST", "PREFIX", "list", "PREFIX", "list0"],
        ["BCAST", "PREFIX", "list0", "PREFIX", "list"],
    ]

    func drawStep(_ draw: Draw) -> [Words] {
        guard let tracking = draw.conversation.session.tracking else { return drawStart(draw) }
        switch draw.number(0...23) {
        case 0: return [["CLIENT", "TRACKING", "OFF"]]
        case 1, 16: return drawStart(draw)
        case 2: return [["CLIENT", draw.choice(["GETREDIR", "TRACKINGINFO"])]]
        case 3: return [["CLIENT", "CACHING", draw.choice(["YES", "NO"])], drawRead(draw)]
        case 4...15 where !tracking.flags.isDisjoint(with: ["OPTIN", "OPTOUT"]):
            var step: [Words] = [["CLIENT", "CACHING", tracking.flags.contains("OPTIN") ? "YES" : "NO"]]
            // The first command uses it up.
            if draw.oneIn(4) { step.append(draw.choice([["PING"], ["NOSUCH"], ["GET"], drawRead(draw)])) }
            return step + (draw.oneIn(5) ? [["MULTI"], drawRead(draw), drawRead(draw), ["EXEC"]] : [drawRead(draw)])
        default: return [drawRead(draw)]
        }
    }

    private func drawStart(_ draw: Draw) -> [Words] {
        let mode: Words = draw.choice(draw.oneIn(10) ? Self.invalidModes : Self.modes)
        let start: Words = ["CLIENT", "TRACKING", "ON"] + mode + (draw.oneIn(3) ? ["NOLOOP"] : [])
        guard draw.oneIn(4), let id = draw.conversation.link.clientID?.connection else { return [["HELLO", "3"], start] }
        return [start + ["REDIRECT", "\(id)"], drawRead(draw), ["SUBSCRIBE", ClientCache.channel]]
    }

    private func drawRead(_ draw: Draw) -> Words {
        for _ in 0..<6 {
            let words: Words = draw.anyCommand()
            if Batch.isPlain(words) && draw.model.isReadOnly(words) { return words }
        }
        return ["GET", "string0"]
    }
}
