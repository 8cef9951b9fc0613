import ReferenceModel

/// Idle workers and waiters for a lock. They repeat a few writes that usually change nothing, so that nodes try those as polls.
/// Now and then a client gives them something to do.
final class PollFeature: Component, Feature {
    static let name: String = "polls"

    func drawCommand(_ draw: Draw) -> Words? {
        let token: String = draw.client.nextToken()
        if draw.oneIn(8) {
            return draw.choice([
                ["RPUSH", "list2", token], ["RPUSH", "list2", token], ["ZADD", "zset2", "1", token], ["DEL", "string3"],
            ])
        }
        return draw.choice([
            ["LPOP", "list2"], ["LPOP", "list2"], ["LMOVE", "list2", "list0", "LEFT", "RIGHT"], ["ZPOPMIN", "zset2"],
            ["SET", "string3", token, "NX", "PX", "\(draw.choice([5, 50, 500]))"], ["SET", "string3", token, "NX", "PX", "200"],
        ])
    }

    func drawStep(_ draw: Draw) -> [Words] {
        guard let words = drawCommand(draw) else { return [] }
        switch draw.number(0...7) {
        case 0...1 where !options.omittedFeatures.contains(ScriptFeature.name):
            // The loop count sets these calls apart from the other clients' calls of the same script.
            let start: Words = draw.choice([
                ["EVAL", Scripts.writing.text], ["EVALSHA", Scripts.writing.sha1], ["FCALL", "writing"],
            ])
            let call: Words = draw.oneIn(3) ? ["GET", "string3"] : words
            return [start + ["0", "1", "call", "\(call.count)"] + call]
        case 2 where !options.omittedFeatures.contains(TransactionFeature.name):
            return [["MULTI"], words, draw.choice([["LLEN", "list2"], ["ZPOPMIN", "zset2"]]), ["EXEC"]]
        default: return [words]
        }
    }
}
