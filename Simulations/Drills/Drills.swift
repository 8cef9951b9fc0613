// Drills: short runs in which one thing happens at a time, with exact outcomes and time bounds (docs/internals/drills.md).
//
// Each suite is a subclass of the simulator's `Drill`. The suites are a module of their own because they are long lists of steps
// that run once: optimizing them would cost minutes of build time.

@testable import Simulator

extension Exercise {
    /// This many consecutive seeds run every exercise once.
    private static let period: UInt64 = 25

    private static var suites: [any DrillSuite.Type] {
        [
            // Clients
            ClientBufferDrills.self, ConnectionStateDrills.self, FollowerClientDrills.self, KeyTrackingDrills.self,
            MultiExecDrills.self, PipelineOrderDrills.self, ScriptReplyDrills.self, ShardedClientDrills.self,
            // Cluster
            AppendDrills.self, ConsensusDrills.self, MemberChangeDrills.self, PeerLinkDrills.self, PeerProofDrills.self,
            ReadIndexDrills.self, VotingDrills.self,
            // Commands
            AbsentNodeDrills.self, BlockedCommandDrills.self, EarlierRuleDrills.self, LongScriptDrills.self, MessageDrills.self,
            OnceAndWatchDrills.self, ReplayedItemDrills.self, ResumingDrills.self, ScriptCacheDrills.self, SystemKeyDrills.self,
            // Database
            FirstReleaseDrills.self, KeyLifetimeDrills.self, KeyTableDrills.self, LogEntryDrills.self, StateFormatDrills.self,
            StateViewDrills.self,
            // Files
            DigestDrills.self, DiskReserveDrills.self, LogRecoveryDrills.self, LogSegmentDrills.self, RebuildDrills.self,
            SavingDrills.self, StateRecoveryDrills.self, StateTransferDrills.self, StorageDrills.self,
            // Operations
            DeclaredKeyDrills.self, EvictionDrills.self, GuestFeedDrills.self, MemoryBudgetDrills.self, MovePacingDrills.self,
            MoveProtocolDrills.self, ShardFormatDrills.self, ShardLayoutDrills.self, SnapshotFileDrills.self,
            SnapshotManifestDrills.self, SnapshotMarkerDrills.self,
            // Reports
            ConfigCommandDrills.self, FirstUserDrills.self, InfoFieldDrills.self, LatencyReportDrills.self,
            ListenerReplyDrills.self, LoginDrills.self, ShardReportDrills.self, UserRuleDrills.self,
            // Shards
            CrossShardCommandDrills.self, CrossShardFormatDrills.self,
            CrossShardWaitDrills.self, ForwardingDrills.self, RemoteTrackingDrills.self, ShardChannelDrills.self,
            ShardLinkDrills.self, ShardOutageDrills.self, ShardRoutingDrills.self, ShardScriptDrills.self,
            TwoPhaseCommitDrills.self,
        ]
    }

    package static var all: [Exercise] { suites.flatMap { $0.exercises } }

    /// The exercises that follow the random run of a seed.
    package static func share(of seed: UInt64) -> [Exercise] {
        all.enumerated().filter { UInt64($0.offset) % period == seed % period }.map(\.element)
    }
}
