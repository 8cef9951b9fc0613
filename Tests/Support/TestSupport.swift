// The helpers and drivers that the test targets share. There is one module for each layer, so that a test target compiles only
// the product modules that it uses. A file imports each one whose types or members it uses, with `@testable import`.
//
// TestSupport, in this folder, depends only on Base:
// - `expectEqual` and its relatives, the trait `.long`, and `TemporaryDirectory`.
// - `Transcript` is the format for commands and their replies. `Console` and `LogDriver` play it with `expect`.
// - `Wire` builds bytes field by field, and `ScenarioFolder` plays the golden files in `Simulations/Scenarios`.
//
// StorageTestSupport, in Storage/:
// - `MemoryDisk` is the fake disk, and `LogRig` a write-ahead log on it.
//
// DatabaseTestSupport, in Database/:
// - `LogDriver` applies log entries to a state machine. `ShardDriver` and `ThreeShards` add what shards send each other.
//
// NodeTestSupport, in Node/:
// - `MiniCluster` runs whole nodes with in-memory links and disks. `Console` is a view of one node with numbered clients,
//   and `GuestBench` a view of one node of a sharded cluster between two turns.
// - `Bench` holds the components of a node that has not started. A test calls one component, and plays the peers and the disk.
