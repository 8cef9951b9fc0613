import Base

/// The fixed settings of a `Raft`.
package struct RaftOptions: Sendable {
    /// The id of this member.
    package var id: NodeID
    /// A follower campaigns after hearing no leader for a random time in this range (paper, section 5.2). The minimum is also how
    /// long a member refuses to vote after hearing from a leader (thesis, section 4.2.3). The maximum is how long a leader stays
    /// in office without hearing from a quorum (thesis, section 6.2).
    package var electionTimeoutMin: Nanoseconds = .milliseconds(250)
    package var electionTimeoutMax: Nanoseconds = .milliseconds(500)
    /// A follower that loses its link to the leader campaigns after a random time in this range. That is longer than a reconnect
    /// on a local network, and the range is wide compared to a PreVote round, so two survivors rarely collide. The second attempt
    /// waits five times as long, and the third uses the normal timeout.
    package var lostLeaderDelayMin: Nanoseconds = .milliseconds(5)
    package var lostLeaderDelayMax: Nanoseconds = .milliseconds(30)
    /// A peer to which nothing was sent for this long gets a heartbeat.
    package var heartbeatInterval: Nanoseconds = .milliseconds(50)
    /// The window: appends with entries that may be in flight to one peer. With 1, the next frame batches everything that arrives
    /// before the acknowledgement, which measured fastest.
    package var inFlightMax = 1
    /// A peer is distant from this round trip on. Appends and read rounds then overlap (`Raft+Overlap`).
    package var distantRoundTrip: Nanoseconds = .milliseconds(1)
    /// Payload bytes in one append. One entry always fits, however large.
    package var appendBytesMax = 1 << 20
    /// Whether voters that a quorum does not need get their entries in larger batches (`Raft+Thrift`).
    package var thrifty = true
    /// Such a batch is sent once this many frames have gone to the needed voters.
    package var thriftyBatchFrames: Int = 64
    /// Such a batch is also sent once nothing has been committed for this long, or twice as long while the needed voters
    /// have an append in flight.
    package var thriftyDelay: Nanoseconds = .microseconds(1500)
    /// Such a batch is sent at most this long after its oldest entry was appended.
    package var thriftyDelayMax: Nanoseconds { Nanoseconds(thriftyDelay.rawValue * 16) }
    /// If a read round is not confirmed within this time, the leader also asks the peers that it skipped.
    package var readRoundTimeout: Nanoseconds = .milliseconds(4)
    /// The most read requests that this member may have pending. Further ones fail immediately.
    package var readsMax = 65_536
    /// Bytes of entries cached for lagging peers. Entries that are not yet committed, durable and applied stay cached beyond this
    /// limit.
    package var cacheBytesMax = 64 << 20
    /// The part of the cache that may hold entries that no peer is known to need. They serve the next leader's first appends. It
    /// is small so that new entries reuse memory that is still in the CPU cache.
    package var spareCacheBytesMax = 2 << 20
    /// `propose` returns `.overloaded` if the uncommitted payload bytes would exceed this limit. It also does while the cache
    /// is above this limit and holds only entries that are not durable on this member.
    package var uncommittedBytesMax = 64 << 20

    package init(id: NodeID) { self.id = id }

    /// A message without a response for this long counts as lost, even if the link is still up.
    var resendAfter: Nanoseconds { electionTimeoutMin }
    /// The payload limit of a probe.
    var probeBytesMax: Int { min(appendBytesMax, 64 << 10) }

    /// Stops the process if the settings are inconsistent.
    func checkValid() {
        check(id.rawValue > 0, "a node's id is 1 or more")
        check(
            heartbeatInterval.rawValue > 0 && heartbeatInterval.rawValue * 2 <= electionTimeoutMin.rawValue,
            "the election timeout is at least two heartbeat intervals")
        check(electionTimeoutMin < electionTimeoutMax, "the range of election timeouts is not empty")
        check(lostLeaderDelayMin < lostLeaderDelayMax, "the range of delays after a lost leader is not empty")
        check(inFlightMax > 0 && appendBytesMax > 0 && thriftyBatchFrames > 0, "window and batch sizes are positive")
        check(distantRoundTrip >= .microseconds(1), "overlapping appends are spaced in time")
        check(cacheBytesMax >= 0 && uncommittedBytesMax >= 0 && readsMax > 0, "limits are not negative")
    }
}
