// Simulator: deterministic simulation of a whole cluster, driven by one seed.
//
// It runs the same `Node` as `kvd` and supplies everything around it: disks that lose unsynced writes, connections that break,
// clocks that drift, clients, injected faults, and checkers for Coracle's guarantees. Every random choice comes from the seed and
// all events go through one queue, so the same seed gives the same trace.
//
// It does no I/O and reads no real clock. Some checkers see only what clients see; others inspect the nodes. `PlantedFault` lists
// deliberate bugs that the checkers must find.
//
// Terms: a *turn* is one iteration of a node's event loop. A *state file* is a Raft snapshot. A *snapshot* is a cluster-wide
// (Chandy-Lamport) snapshot, and its *cut* is the global state that it captures.
//
// Where to start reading:
// - Run/: `Simulation` creates the components and routes events to them. `World` is the state that they share. `RunOptions`
//   draws the configuration, and `PhaseController` moves a run through its phases.
// - Machines/ and Network/: disks, clocks and connections. `NodeDriver` drives a node as `Server` does.
// - Faults/: `FaultInjector` draws faults. `FaultTriggers` and `ScriptedFaults` time them.
// - Clients/: `ClientDriver` runs the clients. Workloads/: what each kind of client sends, and what it expects.
// - Composed/: clients that combine all features, and their comparison with the module `ReferenceModel`.
// - Inspection/: what operators read from a node.
// - Checkers/: the checks. `TurnObserver` calls them after each turn.
// - StartingPoints/: runs that start from another run's state, or from a snapshot of a real cluster.
// - Debugging/: shrinking a failed run, drawing its timeline and exporting its history.
// - Scenarios/: short scripted histories with expected output (`ClusterScenario`).
//
// docs/internals/simulation.md lists the faults and checks.
