import Base
import ReferenceModel

/// Commands that act on the connection, malformed requests, and slow readers.
final class ConnectionFeature: Component, Feature {
    static let name: String = "connection"

    private static let malformed: [Words] = [
        ["NOSUCH"], ["NOSUCH", "string0"], ["CLIENT", "NOSUCH"], ["GET"], ["GET", "string0", "string1"], ["SET", "string0"],
        ["LPUSH", "list0"], ["ECHO"], ["SELECT"], ["MULTI", "now"],
    ]

    func drawStep(_ draw: Draw) -> [Words] {
        // A timed run allows no deliberate delays.
        switch draw.number(0...(options.latencyBound == nil ? 20 : 13)) {
        case 0...1: return [["HELLO"] + draw.choice([[], ["2"], ["3"], ["4"], ["2", "SETNAME", draw.client.nextToken()]])]
        case 2...4: return [["SELECT", draw.choice(Model.databases.map(String.init) + ["16", "-1", "one"])]]
        case 5...6: return [draw.choice([["PING"], ["PING", draw.client.nextToken()], ["ECHO", draw.client.nextToken()]])]
        case 7: return [["CLIENT", "SETNAME", draw.choice(["", "two words", draw.client.nextToken()])], ["CLIENT", "GETNAME"]]
        case 8: return [["CLIENT", "GETNAME"]]
        case 9: return [draw.oneIn(2) ? draw.choice(Self.malformed) : draw.choice(Session.invalidCommands).words]
        case 10: return [["MULTI"], draw.anyCommand(), draw.choice(Self.malformed), draw.anyCommand(), ["EXEC"]]
        case 11...13: return drawSilence(draw)
        case 14...15: return [drawWait(draw)]
        // A pause delays all clients of the node, so it is short and rare.
        case 16 where options.latencyBound == nil && draw.oneIn(4):
            let pause: Words = ["CLIENT", "PAUSE", "\(draw.number(10...50))"] + draw.choice([[], ["WRITE"], ["ALL"]])
            return [draw.oneIn(5) ? ["CLIENT", "UNPAUSE"] : pause]
        case 17 where phase == .safety && draw.oneIn(2):
            let last: Words = draw.choice([["RESET"], ["RESET"]] + Session.closingRequests)
            return (draw.oneIn(3) ? [["MULTI"], draw.anyCommand()] : []) + [last, ["CLIENT", "GETNAME"]]
        case 18 where options.latencyBound == nil && phase == .safety && draw.oneIn(2):
            let link: Link = draw.conversation.link
            (link.capacity, link.pipes[1].isHeld) = (draw.choice([16, 200, options.capacity]), true)
            world.queue.schedule(.readerRecovers(link: link.number), at: time + .milliseconds(UInt64(draw.number(1...30))))
            return []
        case 19: return draw.oneIn(2) ? [Session.sleep] : [["MULTI"], Session.sleep, draw.anyCommand(), ["EXEC"]]
        default: return []
        }
    }

    /// Commands without replies, and then one with a reply.
    private func drawSilence(_ draw: Draw) -> [Words] {
        let commands: [Words] = (0..<draw.number(1...3)).map { _ in
            let words: Words = draw.anyCommand()
            return Batch.isPlain(words) ? words : draw.choice([["PING"], ["NOSUCH"]])
        }
        if draw.oneIn(2) { return [["CLIENT", "REPLY", "SKIP"], commands[0], ["ECHO", draw.client.nextToken()]] }
        let skip: [Words] = draw.oneIn(4) ? [["CLIENT", "REPLY", "SKIP"]] : []
        return [["CLIENT", "REPLY", "OFF"]] + skip + commands + [["CLIENT", "REPLY", "ON"]]
    }

    private func drawWait(_ draw: Draw) -> Words {
        let replicas: Int = draw.number(0...machines.count)
        // Without faults every node gets every entry, so a wait without a timeout must end.
        let isEndless: Bool = options.faultWeights.isEmpty && replicas < machines.count && draw.oneIn(2)
        return draw.choice([["WAIT"], ["WAIT"], ["WAITAOF", "0"], ["WAITAOF", "1"]]) + [
            "\(replicas)", isEndless ? "0" : "\(draw.number(1...40))",
        ]
    }
}
