import Testing

/// End-to-end tests with the built binaries and real sockets, disks and signals.
///
/// They repeat on real processes what the simulator checks on simulated ones: leaders are killed under load, processes are
/// paused, disks fill up, every port receives garbage, and unmodified Redis clients connect. `TestCluster` starts and stops the
/// nodes, `Client` talks to them, `Load` writes and records what was acknowledged, and `Audit` compares the result.
///
/// The tests run one at a time, because each starts several processes. No test sleeps for a fixed time: each waits for a
/// condition, with a deadline that only a bug should reach.
@Suite(.serialized) struct ClusterTests {}
