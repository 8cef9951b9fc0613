import ReferenceModel

/// Scripts and functions that call any commands (`Scripts`), and the commands that load, remove and kill them.
final class ScriptFeature: Component, Feature {
    static let name: String = "scripts"

    /// In these runs, a script writes in its first command or never, so killing it has no effect on the data.
    private var kills: Bool { options.killsScripts }

    func drawCommand(_ draw: Draw) -> Words? {
        let isReading: Bool = draw.oneIn(4)
        let source: Scripts.Source = isReading ? Scripts.reading : Scripts.writing
        let suffix: String = draw.oneIn(isReading ? 2 : 8) ? "_RO" : ""
        let start: Words = draw.choice([
            ["EVAL" + suffix, source.text], ["EVALSHA" + suffix, source.sha1], ["EVALSHA" + suffix, source.sha1],
            ["FCALL" + suffix, isReading ? "reading" : "writing"],
        ])
        // A loop suspends the script, and a long one needs more quotas.
        let loops: Int =
            options.latencyBound != nil ? 0 : draw.choice([0, 0, 0, 100, min(options.scriptQuota * (kills ? 8 : 1), 3_000)])
        return start + ["0", "\(loops)"] + drawCalls(draw.without(self), mayWrite: !isReading && suffix.isEmpty)
    }

    func drawUrgentStep(_ draw: Draw) -> [Words]? {
        guard draw.conversation.conditions.machine.node?.machine.isScriptSuspended == true, draw.oneIn(2) else { return nil }
        return kills && !draw.oneIn(4) ? [[draw.oneIn(4) ? "FUNCTION" : "SCRIPT", "KILL"]] : [["GET", "string0"]]
    }

    func drawStep(_ draw: Draw) -> [Words] {
        if kills && draw.oneIn(16) { return [[draw.choice(["FUNCTION", "SCRIPT"]), "KILL"]] }
        switch draw.number(0...31) {
        case 0...1: return [["SCRIPT", "LOAD", draw.choice([Scripts.writing, Scripts.reading]).text]]
        case 2: return [["SCRIPT", "EXISTS", Scripts.writing.sha1, Scripts.reading.sha1]]
        case 3...5: return [["FUNCTION", "LOAD"] + (draw.oneIn(2) ? ["REPLACE"] : []) + [Scripts.library]]
        case 6:
            return [
                draw.choice([
                    ["SCRIPT", "FLUSH"], ["SCRIPT", "FLUSH"], ["FUNCTION", "DELETE", "model"], ["FUNCTION", "FLUSH"],
                ])
            ]
        case 7...9: return [["GET", "string0"]]
        default: return drawCommand(draw).map { [$0] } ?? []
        }
    }

    func noteReply(_ reply: Reply, to words: Words, _ client: Client) {
        if reply.isError("ERR Script killed by user") { world.statistics.scriptsEnded += 1 }
    }

    private func drawCalls(_ draw: Draw, mayWrite: Bool) -> Words {
        var commands: [Words] = (0..<draw.number(1...3)).map { _ in draw.anyCommand() }
        if draw.oneIn(4) {
            let select: Words = ["SELECT", "\(draw.choice(Model.databases))"]
            commands.insert(
                draw.choice([select, ["TIME"], ["TIME"], ["PING"], ["NOSUCH"], ["GET"]]), at: draw.number(0...commands.count))
        }
        // Most read-only scripts should get past their first command.
        if !mayWrite && !draw.oneIn(4) || kills && draw.oneIn(2) {
            commands = commands.filter { draw.model.isReadOnly($0) } + [["PING"]]
        }
        var calls: [Words] = commands.map { [draw.oneIn(3) ? "call" : "pcall", "\($0.count)"] + $0 }
        if mayWrite && (kills ? !commands.allSatisfy({ $0 == ["PING"] || draw.model.isReadOnly($0) }) : draw.oneIn(3)) {
            // No other client may ever see the first value.
            calls.insert(["call", "3", "SET", "string0", draw.client.nextToken()], at: 0)
            calls.append(["pcall", "3", "SET", "string0", draw.client.nextToken()])
        }
        return calls.flatMap { $0 }
    }
}
