/// A code path that only faults lead to. A build with the trait `Simulation` records it at `meets(name)`.
package struct CoverageMark: Sendable {
    package let name: String
    package let meaning: StaticString

    private init(_ name: String, _ meaning: StaticString) { (self.name, self.meaning) = (name, meaning) }

    /// All coverage marks in the code.
    package static let all: [CoverageMark] = [
        // Consensus.
        .init("logCutUnderWrites", "Entries are removed while their write is on its way to the disk."),
        .init("voteRefusedForTerm", "A candidate has the longer log, and an older last term."),
        .init("voteRefusedForLength", "A candidate has the same last term, and the shorter log."),
        .init("readBehindRound", "Reads come while a round of heartbeats is on its way."),
        .init("olderTermNotCounted", "A majority has an entry, but it is of an older term."),
        .init("committedBeforeOwnDisk", "An entry is committed by others before the leader's own disk has it."),
        .init("appendWithinLog", "An append brings what is known, and the log goes on behind it."),
        .init("leaderWithoutQuorum", "A leader hears of no majority any more."),
        .init("electedByLateVotes", "Votes elect a candidate after its timeout."),
        .init("timeoutUnderVote", "An election timeout passes while a term or a vote is being written."),
        .init("changeUndone", "A change of the members is cut off the log."),
        .init("installOverLongerLog", "A state file is installed over a longer log of another history."),
        .init("installUnderWrites", "A state file is installed while writes of the log are on their way."),
        .init("promiseOutdated", "A term ends while a promise of it waits for the disk."),
        .init("acknowledgementWithheld", "A node that has not met the others yet keeps an acknowledgement back."),
        .init("loadFailed", "Entries for a follower cannot be read from the log."),
        .init("readmitted", "A node that came back with less has its vote again."),
        .init("readsOfDeposedLeader", "A leadership ends while a round of reads flies."),
        .init("voteAlreadyGiven", "A second candidate asks a member that has voted in this term."),
        .init("voteRequestIgnored", "A candidate of a newer term is passed over."),
        .init("voteRestored", "A forgotten vote is taken over from a peer's memory."),
        .init("answerOfOlderTerm", "An answer arrives after its term has ended."),
        .init("appendRefusedForTerm", "The log has the index before an append, with another term."),
        .init("loadOutdated", "Entries come from the disk after the peer or the leadership has moved on."),
        .init("appendTimedOut", "An append stays unanswered for so long that probing begins again."),
        .init("readBeforeFirstCommit", "Reads wait for a new leader's first commit."),
        .init("changeUnderReadRound", "The members change while a round of reads flies."),
        .init("transferGivenUp", "A handover of the leadership runs out of time."),
        // Storage.
        .init("segmentsLetGo", "Segments are let go of."),
        .init("frameWithoutSegment", "A frame waits for a segment."),
        .init("tornFrame", "Recovery cuts off a torn frame."),
        .init("crashWhileRecycling", "A crash came between letting go of a segment and recycling it."),
        .init("crashWhileCreating", "A crash left half a segment."),
        .init("spareOvertaken", "An oversized segment overtakes a spare."),
        .init("segmentRefused", "A full disk refuses a segment."),
        .init("recyclingWaitsForRead", "A segment that was let go of is still being read."),
        .init("readCutUnderWay", "Entries are removed while they are read back."),
        .init("segmentsLeft", "A running node leaves segments behind that it can't read."),
        // Node.
        .init("proposedAgain", "Commands come to a leader that has them in an entry already."),
        .init("proposedToOldLeader", "Commands come for a leadership that is over."),
        .init("readBeforeApply", "A read has its index, and the state is not there yet."),
        .init("writeBehindReads", "A write waits for the reads that its connection sent before it."),
        .init("readBehindWrites", "A read goes through the log, behind the writes of its connection."),
        .init("crashWhileInstalling", "A crash came between a state file's arrival and the log's new beginning."),
        .init("stateFilePassedOver", "Recovery passes over a damaged state file."),
        .init("fetchResumed", "The transfer of a state file goes on over a new link."),
        .init("repliesUnknown", "An installed state has executed commands whose clients wait."),
        .init("grantOvertakes", "Later reads have their index while earlier ones wait for theirs."),
        .init("stateAheadOfTerm", "A start finds a state file of a newer term than its log knows."),
        .init("installUnderOwnFile", "An installation ends the writing of the node's own state file."),
        .init("fetchOvertaken", "Entries of another leader make a state file needless that is being fetched."),
        .init("fetchedFileGone", "The sender of a state file has not got it any more."),
        .init("stateFileGivenUp", "A running node finds one of its state files damaged."),
        // DistributedSnapshot.
        .init("markerAfterRestart", "A marker names an earlier run of its receiver."),
        .init("recordingOverLimit", "A channel's recording outgrows its limit."),
        .init("newerRunMet", "A node declines a snapshot, as it knows a newer run of a participant."),
        .init("channelOpenedUnderRecord", "A channel opens while its source is being recorded."),
        .init("sourceRestarted", "The run whose marker is awaited is over."),
        // Database.
        .init("carriedOutOnce", "A command stands in the log a second time."),
        .init("piecesRecorded", "A state is recorded between the pieces of a command."),
        .init("flushUnderRecord", "A database is flushed while a record needs it."),
    ]
}
