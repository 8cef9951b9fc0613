import Node

extension RunOptions {
    /// Makes a run whose logs the previous release can apply (`ReleaseReplay`): it stays at that release's cluster version, and
    /// its state depends on nothing that a real node lacks.
    package mutating func stayAtPreviousVersion() {
        mixesReleases = true
        staysAtPreviousVersion = true
        rareBranches.removeAll { $0.branch.isReplicated }
        // A corrupted state can spread to a majority, and then is the shard's (docs/internals/divergence.md).
        faultWeights.removeAll { $0.kind == .corruptReplica }
        // The quota decides where SCRIPT KILL ends a script.
        node.scriptQuota = NodeOptions.defaultScriptQuota
        // These runs have an ACL file. With the usual weights, few of them would load it.
        if seed % 4 == 1 { favouredFeatures = [AccessFeature.name] }
        // Other clusters have other logs.
        endsWithProcedure = false
        continuesFromCuts = false
    }
}

extension Client {
    static let stoppedScript: String = "redis.pcall(unpack(ARGV)) return string.rep('x', 2^30)"
    /// Occasionally, a script that executes a generated command and then exceeds the longest string. Rare branches stop scripts
    /// in the other runs, but a real release takes none.
    func drawStoppedScript() -> [[UInt8]]? {
        guard random.chance(1, in: 8) else { return nil }
        return ["EVAL", Client.stoppedScript, "0"].map { Array($0.utf8) } + generator.draw()
    }
}
