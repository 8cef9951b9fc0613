import Base

@testable import Consensus

extension Solo {
    /// The time until the next deadline. With the fixture's random bits, every random delay is the middle of its range.
    var wait: Nanoseconds { raft.nextDeadline - now.instant }

    /// The messages of the last drain to one peer, in the words of the scenario files.
    func words(to peer: UInt32) -> [String] { bodies(to: peer).map(Words.body) }

    /// Advances time without firing timers.
    mutating func skip(_ duration: Nanoseconds) { now.instant = now.instant + duration }

    mutating func setLink(to peer: UInt32, isConnected: Bool) {
        raft.peerReset(NodeID(peer), isConnected: isConnected, now: now, random: 1 << 63)
        drain()
    }

    mutating func receiveHeartbeat(from leader: UInt32, term: UInt64, commit: UInt64 = 0) {
        receive(.heartbeat(.init(commitIndex: LogIndex(commit), readRound: 0)), from: leader, term: term)
    }

    /// Delivers a message of the member's own term.
    mutating func receive(_ body: Message.Body, from peer: UInt32) { receive(body, from: peer, term: raft.term.rawValue) }

    /// Proposes a command, and makes it durable on this member after the turn that sent it.
    mutating func replicate() {
        _ = propose("a")
        drain()
        sync()
    }

    /// A serving leader that sends every append to every peer.
    static func eagerLeader(_ terms: [UInt64] = [], _ edit: (inout RaftOptions) -> Void = { _ in }) -> Solo {
        var member: Solo = Solo(terms) {
            $0.thrifty = false
            edit(&$0)
        }
        member.becomeServingLeader()
        return member
    }
}

extension Nanoseconds {
    /// One nanosecond less, or more.
    var justBefore: Nanoseconds { Nanoseconds(rawValue - 1) }
    var justAfter: Nanoseconds { Nanoseconds(rawValue + 1) }
}
