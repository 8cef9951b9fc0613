import Base
import Database
import Node

/// A job queue in a pinned prefix, whose scripts compute key names, call KEYS, and declare few keys or none.
///
/// Each script that adds or takes a job also appends a token to a log, which is a list of `ListHistory`. The final log therefore tells
/// what every script should have seen. Pipelines mix the scripts with appends in other shards. One client uses the cluster port.
final class JobApplication: Application {
    override class var name: String { "jobs" }

    static let prefix: String = "work:"
    private static let log: String = "work:log"
    private static let append: String = "local n=redis.call('RPUSH','work:log',ARGV[1]) "
    private static let add: String =
        append + "redis.call('SET','work:job:'..ARGV[1],ARGV[1]) redis.call('RPUSH','work:waiting',ARGV[1]) return n"
    private static let take: String =
        append + "local id=redis.call('LPOP','work:waiting') "
        + "if id then redis.call('RPUSH','work:done',redis.call('GETDEL','work:job:'..id)) end return n"
    private static let count: String =
        "return {redis.call('LLEN','work:log'),#redis.call('KEYS','work:job:*'),redis.call('LLEN','work:waiting')}"
    /// The arguments that follow a script.
    private static let declarations: [[String]] = [["0"], ["0"], ["0"], ["1", prefix], ["2", log, "work:waiting"]]

    private lazy var history: ListHistory = ListHistory { [unowned self] in time + world.skippedTime }
    private lazy var lists: [String] = [Self.log] + tags.map { "beside" + $0 }
    /// What the read-only scripts have seen.
    private var counts: [(logLength: Int, waiting: Int)] = []
    private var onceCount: Int = 0

    override func addClients() { if !world.rules.isEmpty { addClients(4)[3].listener = .cluster } }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        for _ in 0...client.random.index(below: min(options.pipelineMax + 1, 5)) {
            let declaration: [String] = client.random.choice(of: Self.declarations)
            switch client.random.index(below: client.listener == .cluster ? 7 : 10) {
            case 0...2: write(["EVAL", Self.add] + declaration, "add", to: 0, client, link, buffer)
            case 3...4: write(["EVAL", Self.take] + declaration, "take", to: 0, client, link, buffer)
            case 5...6: read([client.random.choice(of: ["EVAL_RO", "EVAL"]), Self.count] + declaration, client, link, buffer)
            case 7:
                let list: Int = client.random.index(below: lists.count)
                write(["RPUSH", lists[list]], "plain", to: list, client, link, buffer)
            default:
                // The first ids are the most likely to be older than the rules.
                let number: Int = client.random.index(below: onceCount + 1)
                onceCount = max(onceCount, number + 1)
                incrementOnce("work:once:\(number)", from: client, to: buffer)
            }
        }
    }

    /// As `send`, but a permitted redirection counts as a refusal.
    private func send(
        _ words: [String], _ client: Client, _ link: Link, _ buffer: ByteBuffer,
        _ check: @escaping (Reply?) throws(Violation) -> Void
    ) {
        if client.listener != .cluster { return send(words, from: client, to: buffer, check) }
        let onError: (Reply) throws(Violation) -> Void = refuseRedirection(of: Self.log, on: link)
        send(words, from: client, to: buffer) { reply throws(Violation) in
            guard let reply, reply.isError else { return try check(reply) }
            try onError(reply)
            try check(nil)
        }
    }

    private func write(_ words: [String], _ kind: String, to list: Int, _ client: Client, _ link: Link, _ buffer: ByteBuffer) {
        let token: String = kind + client.nextToken()
        let number: Int = history.invoke([.append(list: list, token: token)], connection: client.connection)
        send(words + [token], client, link, buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return history.refuse(number) }
            guard case .integer(let length) = reply else { throw unexpected(reply, to: token) }
            history.complete(number, [.append(list: list, token: token, length: Int(length))])
        }
    }

    private func read(_ words: [String], _ client: Client, _ link: Link, _ buffer: ByteBuffer) {
        let number: Int = history.invoke([], connection: client.connection)
        send(words, client, link, buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            let values: [Int] = (reply.elements ?? []).compactMap(\.wholeNumber).map { Int($0) }
            if values.count != 3 { throw unexpected(reply, to: "the script that counts jobs") }
            if values[1] != values[2] { throw Violation(.scan, "KEYS in a script finds \(values[1]) of \(values[2]) jobs") }
            history.complete(number, [.length(list: 0, values[0])])
            counts.append((values[0], values[2]))
        }
    }

    override func checkFinalState() throws(Violation) {
        try history.check(final: lists.map(world.finalList), slack: Nanoseconds(0))
        var (jobs, doneCount, waitingCounts): ([String], Int, [Int]) = ([], 0, [0])
        for token in world.finalList(Self.log) {
            if token.hasPrefix("add") { jobs.append(token) }
            if token.hasPrefix("take") && doneCount < jobs.count { doneCount += 1 }
            waitingCounts.append(jobs.count - doneCount)
        }
        let (done, waiting): ([String], [String]) = (world.finalList("work:done"), world.finalList("work:waiting"))
        if done.count != doneCount || done + waiting != jobs {
            throw Violation(
                .delivery, "\(jobs.count) jobs were added and \(doneCount) taken, but \(done) are done and \(waiting) wait")
        }
        // The history has checked that the log is that long.
        if let wrong = counts.first(where: { waitingCounts[$0.logLength] != $0.waiting }) {
            throw Violation(.transaction, "a script has seen \(wrong.waiting) jobs after \(wrong.logLength) other commands")
        }
    }
}
