import Database

extension StateMachine {
    /// An empty state with the commands of this build.
    package convenience init(seed: UInt64, version: ClusterVersion = .newest) {
        self.init(seed: seed, table: .standard, version: version)
    }
}

extension StateLoader {
    /// Loads a state that has the commands of this build.
    package convenience init(checksDigest: Bool = true, buildsState: Bool = true) {
        self.init(table: .standard, checksDigest: checksDigest, buildsState: buildsState)
    }
}
