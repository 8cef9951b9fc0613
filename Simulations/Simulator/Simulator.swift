// Simulator: whole nodes in a simulated world, from one seed.
//
// Owns the world around the same `Node` that `kvd` runs (disks that lose unsynced writes, streams that break, clocks that drift),
// the clients, the faults that strike, and the checkers that judge what the nodes promise. Everything that is drawn comes from the
// seed, and everything happens in one queue of events: the same seed gives the same trace.
//
// It never does I/O and reads no real clock, and it needs nothing compiled differently in the modules that it runs. A checker knows
// only what a client or an onlooker could know; each has a planted bug (`PlantedFault`) that it must find.
//
// Where to start reading:
// - `Simulation` (Run/): one run, its queue and its event loop; `Simulation+Machines` drives a node, as `Server` does; `Simulation+Phases`
//   says how a run goes; `Simulation+Faults` and `Simulation+Plots` what goes wrong in it. `RunOptions` draws what a run is like.
// - Machines/ and Network/: disks, clocks, streams.
// - Clients/: what is sent, and the history of what was seen. Checkers/: who judges it.
// - Beginnings/: runs that go on from what another run, or a snapshot of a real cluster, left.
// - Explaining/: what makes a failed run smaller, draws it, and writes its history.
// - Scenarios/: short histories with a written outcome (`ClusterScenario`).
//
// docs/internals/simulation.md lists faults and checks.
