/// A bug that a build with the trait `Simulation` has behind `isPlanted(name)`.
package struct CodeBug: Sendable {
    package let name: StaticString
    /// What is wrong, and what it would do to a user.
    package let effect: StaticString

    private init(_ name: StaticString, _ effect: StaticString) { (self.name, self.effect) = (name, effect) }

    /// The catalogue.
    package static let all: [CodeBug] = [
        // Consensus.
        .init("longerLogWins", "A longer log wins a vote, whatever the term of its last entry: an acknowledged write is lost."),
        .init("countOlderTerm", "A leader commits an entry of an older term by counting: an acknowledged write is lost."),
        .init(
            "countUnwritten",
            "A leader counts entries as its own that its disk doesn't have yet: an acknowledged write is lost when it goes down."),
        .init(
            "joinFlyingRound",
            "A read joins a round of heartbeats that is already on its way: it may be older than a write that was answered before it."
        ),
        .init(
            "serveTooSoon",
            "A new leader answers reads before anything of its own term is committed: a read may miss an acknowledged write."),
        .init(
            "readWithoutRound",
            "A leader answers reads without asking anybody whether it still leads: old values, for as long as it is cut off."),
        .init(
            "commitUnmatched",
            "A follower takes all of its log for committed that the leader has committed, also what the append said nothing about: nodes differ."
        ),
        .init(
            "commitUnproven",
            "A heartbeat carries the commit index to a follower that may have other entries there: nodes differ."),
        .init(
            "cutBehindAppend",
            "A follower removes what lies behind an append that is older than its log: what it has acknowledged is gone."),
        .init(
            "durableAfterCut",
            "After a log was cut, its new entries count as durable as far as the old ones were: an acknowledged write is lost."),
        .init("halfWindow", "Half as many appends are on their way as may be: half the throughput on a slow network."),
        .init(
            "shorterLogWins",
            "Of two logs with the same last term the shorter one gets the vote, too: an acknowledged write is lost."),
        .init("staleSlice", "An append of another length is taken from the array that was shared last: nodes stop."),
        .init("halfIsMajority", "Half of an even number of voters count as a majority: two leaders."),
        .init("keepPreVotes", "Pre-votes are still there when the votes are counted: two leaders in a term."),
        .init("countRefusal", "Any answer counts as a vote: two leaders in a term."),
        .init("forgetVoteAtStepDown", "A leader that steps down forgets its vote: it can vote again in its term."),
        .init(
            "keepMatchIndex", "A leader keeps what it knew of its peers in an earlier term: it commits what they no longer have."),
        .init("skipPreviousTerm", "An append is taken wherever the log is long enough: nodes differ."),
        .init(
            "acknowledgeWholeLog",
            "A follower acknowledges its whole log, not what the append proved: an acknowledged write is lost."),
        .init(
            "keepCutConfiguration",
            "A change of the members still counts after its entry was cut off: majorities that do not meet."),
        .init(
            "writesOutliveCut",
            "Writes on their way count for the entries that have replaced theirs: an acknowledged write is lost."),
        .init("completeAllWrites", "The completion of one write counts for those behind it: an acknowledged write is lost."),
        .init("writeTermOnly", "The hard state is written only when the term changes: a vote is lost in a crash."),
        .init("hintWholeLog", "The whole log is noted as committed: a restart applies what was never committed."),
        .init("takeStaleAnswers", "Answers of older terms count: a leader is elected, or commits, without a majority."),
        .init("readAtApplied", "The read index is what the leader has applied, not what is committed: a stale read."),
        .init("previousRoundCounts", "Answers to the round before confirm a read: a deposed leader serves one more."),
        .init("readAtOwnCommit", "A follower reads at its own commit index: a stale read."),
        .init(
            "keepReadsOfLostLink", "Reads asked for on a link that broke are not asked for again: their clients wait for ever."),
        .init(
            "installByIndex",
            "A follower that has any entry at the end of a state file takes its log for committed: nodes differ."),
        .init("countFailedInstall", "A failed installation counts as done: the follower never catches up."),
        .init("loadForEver", "A failed read of the log is never asked for again: a follower stays behind."),
        .init("transferForEver", "A handover of the leadership is never given up: no write is taken any more."),
        .init(
            "keepMatchOfReturning", "A leader still believes what a wiped node had acknowledged: that node never gets its state."),
        .init(
            "ignorePreVoteTerm",
            "A refused pre-vote does not teach its term: where one has the newer term and the other the newer log, two of three elect nobody."
        ),
        .init(
            "silentToOlderTerm",
            "Messages of an older term get no answer: a node whose term ran ahead stays out while the leader lasts."),
        .init("installKeepsOtherLog", "A longer log of another history survives an installation: the node stops, or differs."),
        .init(
            "installAtBaseAgain",
            "A follower that stands just where the leader's log begins is offered a state file again and again: it stays behind."),
        .init(
            "installKeepsOpenChange",
            "A change of the members that was never committed outlives an installation: majorities that do not meet."),
        .init("dropLearnerReads", "A node that has no vote yet gets no read index: its clients wait for ever."),
        .init(
            "changeBeforeOwnCommit", "A new leader changes the members before its first commit: an acknowledged write is lost."),
        .init(
            "leakUncommittedBytes",
            "Of entries committed together only the last gives its room back: in time the leader takes no write."),
        .init(
            "learnerRefusesVote", "A node that has not heard of its promotion gives no vote: a majority runs and elects nobody."),
        .init(
            "learnersKeepLeader",
            "Nodes without a vote keep a cut-off leader in office: its clients wait and are never refused."),
        .init("preVoteClearsVote", "A follower that asks for pre-votes forgets whom it voted for: two leaders in a term."),
        .init(
            "reuseMemberID",
            "A new member gets the id of one that was removed: it is taken for that one, and may be told to end."),
        .init(
            "stepDownDropsGathered",
            "Reads that wait for the next round are lost with the leadership: the node answers no read again."),
        .init(
            "sendToLearnerAtOnce",
            "A learner alone gets the first entry of a leader: it neither campaigns nor votes, and a majority elects nobody."),
        .init(
            "sendToLeaving",
            "A member alone gets the entry that removes it: it neither campaigns nor votes, and a majority elects nobody."),
        .init(
            "handOverTooSoon",
            "The heir of a leader is told to campaign before it has the whole log: it loses, and for a while nobody leads."),
        .init(
            "probeOnlyOnce",
            "A probe without an answer is not sent again: after a failed read or installation a follower stays behind."),
        .init(
            "refusalPutsOffCampaign",
            "A refused pre-vote starts the timer anew: a node with an old log keeps the others from electing a leader."),
        .init("followerKeepsCache", "Only a leader holds its log cache to the limit: a follower has all of its log in memory."),
        .init(
            "slowVoterStaysNeeded",
            "A voter whose answers are late stays the preferred one: one slow disk sets the pace of all writes."),
        .init(
            "stepBackByOne",
            "A leader passes over the hint in a refusal: a follower that is far behind needs a round trip for each entry."),
        .init(
            "promoteUnready",
            "A learner gets its vote before it has caught up: writes wait for it where it is needed for a majority."),
        // Storage.
        .init(
            "forgetHardState", "When segments are let go of, term and vote are not stated again: a node votes twice in a term."),
        .init("forgetRun", "Nor is the number of the node's run: commands of two runs are taken for each other's."),
        .init("trimOneMore", "A segment that still has an entry that is needed goes, too: the node doesn't start again."),
        .init(
            "retireEarly",
            "Segments are used again before it is durable that they are not needed: after a crash at that moment the node doesn't start."
        ),
        .init("durableWhenGathered", "What gathered during a write is reported with that write: an acknowledged write is lost."),
        .init(
            "keepReplacedPlaces",
            "Entries that were replaced before they were durable keep their places: the node stops, or sends them."),
        .init("recycleUnderRead", "A segment is recycled while it is being read: the read fails."),
        .init("fullForEver", "A disk that was full is never asked for a segment again: the node writes no more."),
        .init("forgetRestart", "That the log begins anew behind a state file is not written: the node does not start again."),
        .init("tornIsDamage", "The header of a torn frame is taken for a later frame: no start after a power loss."),
        .init("recoverWithoutVote", "Recovery reads the term and not the vote: a node votes twice in a term."),
        .init(
            "overwriteLastFrame", "After recovery the log goes on at its last frame, not behind it: acknowledged writes are lost."
        ),
        .init(
            "recoverAsWhole",
            "A wiped node that restarts before it has its state back votes again: an acknowledged write is lost."),
        .init(
            "trustLastWrite",
            "Recovery takes a frame in the page cache for durable: a later power loss takes what was acknowledged."),
        .init(
            "forgetMemories",
            "When segments are let go of, what is known of other nodes is not stated again: a wiped node is not noticed, and votes."
        ),
        .init(
            "largeSegmentStays",
            "A segment that was made for one large entry is never removed: the disk fills, and the node may not start again."),
        .init(
            "leftSegmentRecycled",
            "A segment that could not be read is used again: new entries are written to the bad place of the disk."),
        // Node.
        .init("readOneEarly", "A read is served one entry too soon: it may miss a write that was answered before it."),
        .init(
            "overtakeReads",
            "A write overtakes the reads that its connection sent in an earlier turn: replies are in the wrong order."),
        .init(
            "overtakeWrites",
            "A read overtakes the writes that its connection sent before it: a client doesn't see its own write."),
        .init("ownClock", "A follower's reads go by its own clock: TTL answers differently at each node."),
        .init("forgetUnsent", "One command is not sent again to a new leader: its client waits for ever."),
        .init("runComesTwice", "Runs are counted by the disk alone: one that forgot uses an id again, and commands are skipped."),
        .init(
            "answerEarlierRun", "Commands of the node's earlier run are answered to this run's connections: replies of strangers."
        ),
        .init(
            "sameLeaderNoResend", "Commands are not sent again when the same node leads a new term: their clients wait for ever."),
        .init(
            "keepProposedThrough",
            "A leader remembers what it had proposed in an earlier term: commands that were cut off are never taken again."),
        .init("dropWhenOverloaded", "An entry that the leader cannot take now is dropped: its clients wait for ever."),
        .init("dropFailedReads", "Reads that failed are not asked for again: their clients wait for ever."),
        .init("keepLogOfOtherHistory", "Recovery keeps a log that ends before the state file: the node does not start again."),
        .init("recoverWithoutChanges", "Recovery passes over changes of the members: a node counts with an old majority."),
        .init("discardUnderRead", "A state file is removed while another node fetches it: the read fails."),
        .init("fetchOnOldLink", "Pieces of a state file that a broken link lost are not asked for again: the node stays behind."),
        .init("installWithoutMembers", "An installed state file does not bring its members: a node counts with an old majority."),
        .init("installKeepsCaches", "Clients that cache are not told when a state file is installed: they keep old values."),
        .init("installForgetsRemoved", "After an install, the clients of a node that was removed before are never cleaned up."),
        .init("installWithoutAudience", "An installed state does not know its node: clients that wait or listen get nothing."),
        .init("heldRepliesStay", "Replies held for a snapshot are not sent at its end: their clients wait for ever."),
        .init(
            "holdLeaks", "A socket that becomes writable gets replies that a strict snapshot holds: the cut is no point in time."),
        .init(
            "fetchFromGoneLeader",
            "A node waits for the state file of a leader that is gone: it stays behind, and its clients wait."),
        .init(
            "fileWithOpenChange",
            "A state file has the members of the log's end: a change that was undone is back after a restart."),
        .init(
            "heldClosesLost",
            "A connection that is to be closed during a strict snapshot stays open and deaf: its client waits for ever."),
        .init(
            "installSkipsMissed",
            "Listeners are caught up from the installed state, not from the old one: messages are lost without a word."),
        .init(
            "installStopsTracking",
            "An installed state does not tell of changed keys: what clients cache from then on stays old."),
        .init(
            "loginConfirmedForGood",
            "One read index counts for all later logins of a connection: a node that is behind takes a revoked password."),
        .init(
            "newLinkNoResend",
            "Commands that a broken link lost are not sent again to the same leader: the node's writers wait for ever."),
        .init(
            "refusedClaimCounts",
            "A node hands out an element although it was told that it has gone back: two clients get it."),
        .init(
            "newcomerByLength", "A deposed leader with a long log refuses a member that came meanwhile: a majority elects nobody."
        ),
        .init(
            "unfinishedFilesStay",
            "What a crash left of a state file is not removed at the start: each such crash takes room on the disk for good."),
        .init(
            "givenUpFetchStays",
            "The file of a fetch that was given up is not removed: it takes room on the disk while the node runs."),
        .init(
            "logMarkStays",
            "The log's growth is not counted anew behind a state file: the node writes one after the other without a pause."),
        .init(
            "replacedStateStays",
            "A state that an installed one replaced is never freed: each installation costs the memory of a whole state."),
        .init(
            "audienceToldLate",
            "Nodes whose clients were served hear of the commit with the next heartbeat: waiting clients and listeners are late."),
        .init(
            "cachesEndOnce",
            "Clients that cache are told of the first time without a leader alone: at the next one they keep old values."),
        .init(
            "partitionedSubscribersStay",
            "A node without a leader keeps its subscribers connected: they get no messages and never find out."),
        .init(
            "confirmUnsentHandover",
            "All replies count as handed over when the first has left: what was popped for a slow client is lost with it."),
        // DistributedSnapshot.
        .init(
            "recordBehindMarker", "A channel is recorded behind its marker: a snapshot holds frames that were never sent in it."),
        .init("recordOneSnapshot", "A frame is recorded for the oldest open snapshot alone: the others lack it."),
        .init("skipNewChannel", "A channel that opens during a snapshot is not recorded: frames in flight are missing."),
        .init("restartedTakesPart", "A node that has restarted records for its earlier run: the cut is inconsistent."),
        .init(
            "runsNotPassedOn",
            "A node does not tell the others of a newer run: what follows from it gets into a cut that lacks the cause."),
        .init(
            "brokenHoldStaysStrict",
            "A snapshot whose replies were let go at the time limit still counts as strict: its cut is no point in time."),
        .init(
            "droppedPartKeepsBytes",
            "A part that is given up does not give back the room of its recordings: in time no snapshot is complete."),
        // Database.
        .init("executeAgain", "Commands that are sent again are carried out again."),
        .init("seedOutlivesEntry", "Random commands go on with the generator that the last read left: nodes differ."),
        .init("readExpiresKeys", "A read decides by its own time what has expired: a key is gone and comes back."),
        .init("keepEarlierRuns", "Clients of a run that is over stay in line: elements go to nobody."),
        .init("sessionOneBehind", "A state file has the sessions one command behind: it does not load."),
        .init(
            "piecesFromStart",
            "A command in pieces is recorded from its start in every slice: after a restart it is another command."),
        .init("recordMissesNewest", "The key that changed last before a record is not kept for it: a state file lacks it."),
        .init("recordWithoutCopy", "A large collection is recorded without a copy: a state file has later changes."),
        .init("oneRecordEndsAll", "The end of one record stops the keeping for all: a snapshot beside a state file is wrong."),
        .init(
            "heapStaysUnsorted",
            "A removed deadline leaves the heap out of order: keys expire late, and differently after a restart."),
        .init(
            "brokenWatchUnrecorded",
            "That a watched key has changed is not in the state: after a restart EXEC goes through on one node."),
        .init(
            "loadedAbsentServed",
            "A loaded state forgets which nodes are absent, and serves their waiting clients: nodes differ."),
        .init(
            "loadedFieldsStay",
            "Deadlines of a loaded hash's fields are not followed: they do not expire on that node, and nodes differ."),
        .init(
            "loadedWatchesBlind",
            "Watches of a loaded state see no changes until the next WATCH: EXEC goes through on one node."),
        .init(
            "onceTwinWaitsOn",
            "Of two that wait with one id of KV.ONCE only the first is answered: the other hangs, or pops a second element."),
        .init(
            "swapLeavesHandovers",
            "What was popped for a lost client before SWAPDB goes back into the wrong database: its queue loses it."),
        .init(
            "watchOutlivesDeadline",
            "A watched key that is due and not removed yet counts as unchanged: EXEC goes through under an expired lock."),
        .init(
            "renameTellsNobody",
            "The new name of a renamed or moved key does not count as changed: who waits for it waits on, who watches it wins."),
        .init(
            "swapSparesWatches",
            "A watched key that SWAPDB brings into being counts as unchanged: EXEC goes through although the key is there now."),
        .init(
            "firstWatcherOnly",
            "A change breaks only the first of those who watch a key: EXEC of the others goes through, and an update is lost."),
        .init(
            "loadedDeliveriesOne",
            "A loaded stream has each pending entry as delivered once: XPENDING answers differently at that node."),
        .init(
            "watchedBytesLeak",
            "Names that are watched no more still count against the limit: in time WATCH is refused, and not at every node."),
        .init(
            "firstDatabaseExpires",
            "The first database with a deadline is taken for the one with the soonest: due keys of the others stay in memory."),
        .init(
            "piecesOutliveRun", "The front of a large command stays when its node begins a new run: every node keeps its memory."),
    ]
}
