// DistributedSnapshot: consistent snapshots of the whole cluster, using marker messages (Chandy and Lamport, 1985).
//
// This module implements the algorithm for one node. It decides when to record the local state, which markers to send before any
// other frame, which frames belong to a channel's state, and when the node's part is complete. On the initiator it also decides
// the outcome: complete, partial or aborted. Snapshots from several initiators may overlap, and channels may be reset and nodes
// may crash meanwhile. docs/internals/distributed-snapshots.md describes the protocol, and
// docs/decisions/0004-snapshot-colours.md explains where the paper's rules are not enough.
//
// It does no I/O, reads no clock and draws no random numbers. Frames and node states are opaque. The caller reports frames,
// links, time and finished writes, and gets back an ordered list of effects.
//
// Start with `SnapshotParticipant` (one node), then `SnapshotEffect` (what it asks the caller to do), `SnapshotMessage` (what
// nodes send each other) and `SnapshotManifest` (how the initiator combines the parts). `Node` supplies the states and frames,
// and `Restoration` turns a snapshot into the state of a new cluster.
//
// An incarnation is one lifetime of a node's process.
