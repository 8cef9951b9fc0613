import Base
import ReferenceModel

/// Blocking commands, and steps that are aimed at the clients that are blocked.
final class BlockingFeature: Component, Feature {
    static let name: String = "blocking"

    /// The last blocking command under KV.ONCE, and how many there were.
    private var lastOnce: Words = []
    private var onceCount: Int = 0

    func drawCommand(_ draw: Draw) -> Words? {
        guard let waiter = drawWaiter(draw), !draw.oneIn(4) else {
            let type: String = draw.choice(["list", "list", "zset", "stream", "stream"])
            return drawBlocking(on: key(type, draw), type, draw)
        }
        let (key, type): (String, String) = (draw.choice(waiter.wait.keys), waiter.wait.type)
        if draw.oneIn(type == "stream" ? 2 : 3) { return drawBlocking(on: key, type, draw) }
        return drawPush(to: key, type, draw)
    }

    func drawStep(_ draw: Draw) -> [Words] {
        if draw.oneIn(6), !options.omittedFeatures.contains(OnceFeature.name) { return [drawOnce(draw)] }
        if draw.oneIn(5) {
            // Several deliveries are pending for one client at once.
            let type: String = draw.choice(["list", "list", "zset"])
            let key: String = key(type, draw)
            return [drawPush(to: key, type, draw)] + (0..<draw.number(1...3)).map { _ in drawBlocking(on: key, type, draw) }
        }
        guard let waiter = drawWaiter(draw), draw.oneIn(2) else { return drawCommand(draw).map(withGroup) ?? [] }
        let (key, type): (String, String) = (draw.choice(waiter.wait.keys), waiter.wait.type)
        let push: Words = drawPush(to: key, type, draw)
        if type == "stream" && draw.oneIn(3) {
            // The readers of the stream get different parts of these entries.
            return [["MULTI"]] + (0..<draw.number(2...5)).map { _ in drawPush(to: key, type, draw) } + [["EXEC"]]
        }
        switch draw.number(0...11) {
        case 0: return [["MULTI"], push, draw.choice([["DEL", key], drawBlocking(on: key, type, draw)]), ["EXEC"]]
        case 1: return [drawPush(to: "spare", type, draw), ["RENAME", "spare", key]]
        case 2:
            let (here, there): (String, String) = (
                "\(waiter.database)", "\(Model.databases.first { $0 != waiter.database } ?? 0)"
            )
            let transfer: Words = draw.choice([["MOVE", key, here], ["SWAPDB", here, there]])
            return [["SELECT", there], push, transfer, ["SELECT", here]]
        case 3: return [["SET", key, "text"], ["DEL", key]]
        case 4...5:
            guard let own = draw.conversation.link.clientID else { return [] }
            let near: [ClientID] = draw.model.blocking.waiters.map(\.client).filter { $0.node == own.node }
            return [["CLIENT", "UNBLOCK", "\((near.last ?? own).connection)"] + draw.choice([[], ["TIMEOUT"], ["ERROR"]])]
        default:
            // The blocked client leaves at about the moment when it is served, and the database may change before the requeue.
            if let victim = clients.first(where: { $0.link?.clientID == waiter.client }), phase == .safety {
                let delay: Nanoseconds = draw.client.random.exponential(mean: options.delay.upperBound)
                world.queue.schedule(.client(victim.index, epoch: victim.epoch), at: time + delay)
            }
            let swap: Words = ["SWAPDB"] + Model.databases.map(String.init)
            return [push] + draw.choice([[], [], [], [swap], [["FLUSHDB"]], [push]])
        }
    }

    /// Several clients block under one id. All must get the same element.
    private func drawOnce(_ draw: Draw) -> Words {
        if !draw.model.blocking.waiters.contains(where: { $0.wait.keys == ["shared"] }) || lastOnce.isEmpty {
            onceCount += 1
            lastOnce = ["KV.ONCE", "pop\(onceCount)", "BLPOP", "shared", "0.3"]
            return lastOnce
        }
        return draw.oneIn(3) ? drawPush(to: "shared", "list", draw) : lastOnce
    }

    private func drawWaiter(_ draw: Draw) -> Blocking.Waiter? {
        let waiters: [Blocking.Waiter] = draw.model.blocking.waiters.filter { $0.database == draw.conversation.session.database }
        return waiters.isEmpty ? nil : draw.choice(waiters)
    }

    /// Few other commands use the last key, so it is usually empty.
    private func key(_ type: String, _ draw: Draw) -> String { type + draw.choice(["0", "1", "9"]) }

    private func withGroup(_ words: Words) -> [Words] {
        guard let wait = Wait(words), let group = wait.group else { return [words] }
        return wait.keys.map { ["XGROUP", "CREATE", $0, group, "$", "MKSTREAM"] } + [words]
    }

    private func drawPush(to key: String, _ type: String, _ draw: Draw) -> Words {
        let elements: [String] = (0..<draw.number(1...3)).map { _ in draw.client.nextToken() }
        switch type {
        case "list": return [draw.choice(["LPUSH", "RPUSH"]), key] + elements
        case "zset": return ["ZADD", key] + elements.flatMap { ["\(draw.number(0...9))", draw.oneIn(4) ? "again" : $0] }
        default:
            let stream: StreamDraw = StreamDraw(draw, key: key)
            return draw.oneIn(3) ? draw.choice([stream.changePosition(), stream.changePending()]) : stream.add()
        }
    }

    private func drawBlocking(on first: String, _ type: String, _ draw: Draw) -> Words {
        let other: String = key(type, draw)
        let keys: [String] = draw.choice([[first], [first], [first, other], [other, first]])
        // Some clients must stay free to serve the others.
        let mayWaitForever: Bool = phase == .safety && draw.model.blocking.waiters.count < options.composedClientCount / 2
        let milliseconds: Int = mayWaitForever && draw.oneIn(4) ? 0 : draw.number(1...draw.choice([10, 60, 250]))
        let seconds: String = "\(Double(milliseconds) / 1000)"
        let count: Words = draw.oneIn(3) ? [] : ["COUNT", "\(draw.number(1...3))"]
        func end() -> String { draw.choice(["LEFT", "RIGHT"]) }
        switch (type, draw.number(0...6)) {
        case ("list", 0): return ["BLMOVE", first, other, end(), end(), seconds]
        case ("list", 1): return ["BRPOPLPUSH", first, other, seconds]
        case ("list", 2...3): return ["BLMPOP", seconds, "\(keys.count)"] + keys + [end()] + count
        case ("list", _): return [draw.choice(["BLPOP", "BRPOP"])] + keys + [seconds]
        case ("zset", 0...2): return ["BZMPOP", seconds, "\(keys.count)"] + keys + [draw.choice(["MIN", "MAX"])] + count
        case ("zset", _): return [draw.choice(["BZPOPMIN", "BZPOPMAX"])] + keys + [seconds]
        default: return StreamDraw(draw, key: first).blockingRead(milliseconds: milliseconds)
        }
    }
}
