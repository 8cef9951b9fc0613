import Base
import Database
import Node

/// Clients that change their read consistency all the time, and the cluster's default and lease length too. Each increments its
/// own counter and reads all counters.
///
/// A read must not return less than any client had seen when it was sent. For a local read, that holds only for what was seen
/// longer ago than its staleness bound, and for what its own connection has seen or written.
///
/// The cluster's default is never `local`, because the other clients expect linearizable reads.
final class ReadModeWorkload: Component {
    private final class Counter {
        let name: String
        var incrementsSent: Int64 = 0
        /// Each new highest value in a reply, with the monotonic time of that reply.
        var seen: [(at: Instant, value: Int64)] = []

        init(name: String) { self.name = name }
    }

    /// A connection as of its last reply.
    private final class Session {
        /// Nil unless its reads are local.
        var stalenessMax: Nanoseconds?
        /// By counter, the highest value that it has read or written.
        var floors: [String: Int64] = [:]
    }

    private var counters: [(client: Int, counter: Counter)] = []
    private var sessions: [Int: Session] = [:]

    func addClients() {
        for _ in 0..<options.readModeClientCount {
            let index: Int = world.addClient(.readModes, waitsForever: false).index
            counters.append((index, Counter(name: "\(world.uniqueName("modes")).\(index)")))
        }
    }

    func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        let session: Session = link.pipes[0].isUnused ? Session() : sessions[client.index] ?? Session()
        sessions[client.index] = session
        // A write at an isolated leader would keep the client from reading there.
        let writes: Bool = options.planted == nil || client.index % 2 == 0
        if writes, link.pipes[0].isUnused || client.random.chance(1, in: 40) { sendParameters(client, to: buffer) }
        for _ in 0..<client.random.choice(of: [1, 1, 2, 6]) {
            if client.random.chance(1, in: 12) { sendMode(client, session, to: buffer) }
            if writes, client.random.chance(1, in: 4), let own = counters.first(where: { $0.client == client.index })?.counter {
                own.incrementsSent += 1
                send("INCR", own, client, session, to: buffer)
            } else {
                send("GET", client.random.choice(of: counters).counter, client, session, to: buffer)
            }
        }
    }

    private func sendParameters(_ client: Client, to buffer: ByteBuffer) {
        let isPlanted: Bool = options.planted == .driftBeyondBound
        let mode: String = isPlanted ? "lease" : client.random.choice(of: ["lease", "lease", "linearizable"])
        let lease: Int = isPlanted ? 200 : client.random.choice(of: [0, 3, 30, 100, 200, 200, 200])
        let command: String = "CONFIG SET read-consistency \(mode) read-lease-ms \(lease)"
        client.send(command, expectingOK(command) {}, to: buffer)
    }

    private func sendMode(_ client: Client, _ session: Session, to buffer: ByteBuffer) {
        let bound: UInt64 = client.random.choice(of: [1, 20, 150, 1000, 60_000])
        var modes: [String] = ["DEFAULT", "LEASE"]
        if options.planted == nil { modes += ["LINEARIZABLE", "LOCAL", "LOCAL \(bound)", "LOCAL \(bound)"] }
        let mode: String = client.random.choice(of: modes)
        let stalenessMax: Nanoseconds? = mode.hasPrefix("LOCAL") ? .milliseconds(mode == "LOCAL" ? 1000 : bound) : nil
        let command: String = "KV.CONSISTENCY \(mode)"
        client.send(command, expectingOK(command) { session.stalenessMax = stalenessMax }, to: buffer)
    }

    private func expectingOK(_ command: String, _ then: @escaping () -> Void) -> Client.Expectation {
        .checked { [self] reply throws(Violation) in
            if world.isRefusal(reply) || options.isSharded && reply.isError("ERR the change is committed") { return }
            guard reply == .ok else { throw Violation(.reply, "\(command) is answered with \(reply)") }
            then()
        }
    }

    private func send(_ name: String, _ counter: Counter, _ client: Client, _ session: Session, to buffer: ByteBuffer) {
        let (command, sentAt, index) = ("\(name) \(counter.name)", world.monotonicTime, client.index)
        let check: Client.Expectation = .checked { [self] reply throws(Violation) in
            let stalenessMax: Nanoseconds? = name == "GET" ? session.stalenessMax : nil
            var what: String {
                "client \(index): \(command) → \(reply)" + (stalenessMax.map { " (local, \($0.rawValue / 1_000_000) ms)" } ?? "")
            }
            note(what)
            if world.isRefusal(reply) { return }
            guard let value = reply == .null ? 0 : reply.wholeNumber, value <= counter.incrementsSent else {
                throw Violation(.reply, "\(what), after \(counter.incrementsSent) increments")
            }
            if let floor = session.floors[counter.name], value < floor {
                throw Violation(.staleness, "\(what), but its connection has already read or written \(floor)")
            }
            // The node measures the bound with its own clock, which may be 5 % slow.
            let age = Nanoseconds((stalenessMax?.rawValue ?? 0) * 100 / 95)
            if let known = counter.seen.last(where: { $0.at + age < sentAt }), value < known.value {
                throw Violation(
                    stalenessMax == nil ? .linearizability : .staleness,
                    "\(what), but \(known.value) was seen \((sentAt - known.at).rawValue / 1000) µs before it was sent")
            }
            world.tolerates(.staleLocalRead, if: value < counter.seen.last { $0.at < sentAt }?.value ?? 0)
            session.floors[counter.name] = value
            if value > counter.seen.last?.value ?? 0 { counter.seen.append((world.monotonicTime, value)) }
        }
        client.send(command, check, to: buffer)
    }
}
