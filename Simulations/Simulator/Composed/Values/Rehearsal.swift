import ReferenceModel

/// Draws a long transaction, and aims each command at the state that the earlier ones leave. Its commands cost the cluster one entry,
/// so a run reaches many more states than with single commands. They also meet in one millisecond, where idle times equal their limits.
struct Rehearsal: Drawing {
    let client: Client
    let database: Int
    private(set) var model: Model

    /// Limits the rehearsals that a feature adds to a run, whatever its weight.
    struct Quota {
        private var remaining: Int = 12

        mutating func take(_ draw: Draw, _ options: RunOptions) -> Bool {
            // A long transaction would exceed the latency bound of a timed run, and delay the discovery of a planted fault.
            guard remaining > 0, !draw.isReaction, options.latencyBound == nil, options.planted == nil, draw.oneIn(12) else {
                return false
            }
            remaining -= 1
            return true
        }
    }

    static func transaction(_ draw: any Drawing, of command: (any Drawing) -> Words) -> [Words] {
        var rehearsal: Rehearsal = Rehearsal(client: draw.client, database: draw.database, model: draw.model)
        var (commands, bytes): ([Words], Int) = ([], 0)
        for _ in 0..<draw.number(5...60) where bytes < (draw.client.sendsLargeValues ? 8_000 : 300) {
            let words: Words = command(rehearsal)
            rehearsal.model.rehearse(words, in: draw.database)
            commands.append(words)
            bytes += words.reduce(0) { $0 + $1.utf8.count }
        }
        return [["MULTI"]] + commands + [["EXEC"]]
    }
}
