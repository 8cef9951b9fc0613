// TestSupport: the drivers that the test targets share. Import it with `@testable import TestSupport`.
//
// - `MiniCluster` runs whole nodes with in-memory links and disks. `Console` is a view of one node with numbered clients,
//   and `GuestBench` a view of one node of a sharded cluster between two turns.
// - `Bench` holds the components of a node that has not started. A test calls one component, and plays the peers and the disk.
// - `LogDriver` applies log entries to a state machine. `ShardDriver` and `ThreeShards` add what shards send each other.
// - `Transcript` is the format for commands and their replies. `Console` and `LogDriver` play it with `expect`.
// - `MemoryDisk` is the fake disk, and `LogRig` a write-ahead log on it.
// - `Wire` builds bytes field by field, and `ScenarioFolder` plays the golden files in `Simulations/Scenarios`.
