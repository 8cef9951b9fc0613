/// Picks the state files that the simulator loads to check them. Loading all of them would be too slow.
struct FileSampler {
    private let stateFilesOneIn: UInt64
    /// For each machine, how many state files its node had written when it was last observed.
    private var stateFilesSeen: [UInt64]

    init(machines: Int, stateFilesOneIn: UInt64) {
        self.stateFilesOneIn = stateFilesOneIn
        stateFilesSeen = [UInt64](repeating: 0, count: machines)
    }

    /// Returns whether the machine has a new state file that is to be loaded.
    mutating func samplesStateFile(of machine: Int, written: UInt64) -> Bool {
        defer { stateFilesSeen[machine] = written }
        return written != stateFilesSeen[machine] && written % stateFilesOneIn == 1
    }
}
