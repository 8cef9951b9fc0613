import ReferenceModel

/// Idle workers and waiters for a lock. They repeat a few writes that usually change nothing, so that nodes try those as polls.
/// Now and then a client gives them something to do.
final class PollFeature: Component, Feature {
    static let name: String = "polls"

    func drawCommand(_ draw: Draw) -> Words? {
        if draw.oneIn(3) { return draw.oneIn(2) ? drawDocumentCommand(draw) : drawStreamCommand(draw) }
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

    private func drawStreamCommand(_ draw: Draw) -> Words {
        let stream: StreamDraw = StreamDraw(draw, key: "stream3")
        guard case .stream(let found)? = draw.model.data.live("stream3", in: draw.database)?.value, found.groups["group0"] != nil
        else { return ["XGROUP", "CREATE", "stream3", "group0", "$", "MKSTREAM"] }
        if draw.oneIn(5) { return draw.choice([stream.add(), stream.add(), stream.changePending(), stream.command()]) }
        let (consumer, idleMin): (String, String) = (
            draw.oneIn(8) ? "consumer1" : "consumer0", draw.choice(["40", "400", "9000"])
        )
        switch draw.number(0...4) {
        case 0: return ["XAUTOCLAIM", "stream3", "group0", consumer, idleMin, "0"] + draw.choice([[], ["COUNT", "1"]])
        case 1: return ["XREAD", "COUNT", "2", "BLOCK", "5", "STREAMS", "stream3", draw.choice(["0", "+", found.lastID.text])]
        default:
            let claim: Words = draw.oneIn(2) ? ["CLAIM", idleMin] : []
            return ["XREADGROUP", "GROUP", "group0", consumer] + claim + ["STREAMS", "stream3", draw.oneIn(10) ? "0" : ">"]
        }
    }

    private func drawDocumentCommand(_ draw: Draw) -> Words {
        let document: String = #"{"jobs":[],"more":{"jobs":[]}}"#
        if draw.model.data.live("json3", in: draw.database) == nil { return ["JSON.SET", "json3", "$", document, "NX"] }
        let (jobs, token): (String, String) = (draw.choice(["$.jobs", ".jobs", "$..jobs"]), "\"\(draw.client.nextToken())\"")
        if draw.oneIn(8) { return ["JSON.ARRAPPEND", "json3", draw.choice(["$.jobs", "$.more.jobs"]), token] }
        return draw.choice([
            ["JSON.ARRPOP", "json3", jobs], ["JSON.ARRPOP", "json3", jobs, "0"], ["JSON.DEL", "json3", jobs + "[0]"],
            ["JSON.SET", "json3", "$", document, "NX"],
            ["JSON.SET", "json3", "$.owner", token, draw.choice(["NX", "NX", "XX"])],
            ["JSON.DEL", "json3", draw.oneIn(4) ? "$.owner" : "$.more.owner"],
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
