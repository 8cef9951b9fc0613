/// The keys that have interrupted a mirror since it was last in sync. One key must not make it resync without end.
final class KeyFailures {
    private struct Key: Hashable {
        let database: Int
        let name: [UInt8]
    }

    private static let attemptsMax: Int = 5
    private static let suspectsMax: Int = 10_000

    /// The failed attempts to copy a key alone.
    private var attempts: [Key: Int] = [:]
    /// Larger streams are staged. That is the last resort, because commands can't rebuild every detail of a stream.
    private(set) var streamBytesMax: Int = 256 << 20

    /// A connection failed while these keys were read. From now on each is copied alone, which shows whether it is the cause.
    func suspect(_ names: [[UInt8]], in database: Int) {
        if attempts.count > KeyFailures.suspectsMax { attempts = attempts.filter { $0.value > 0 } }
        for name in names { attempts[Key(database: database, name: name), default: 0] += 0 }
    }

    func isSuspect(_ name: [UInt8], in database: Int) -> Bool {
        !attempts.isEmpty && attempts[Key(database: database, name: name)] != nil
    }

    func streamFailed(bytes: Int) { streamBytesMax = min(streamBytesMax, bytes / 2) }

    /// Counts an interruption, and returns the error to throw.
    func failed(_ name: [UInt8], in database: Int, description: String, _ error: MirrorError) -> MirrorError {
        guard case .interrupted(let failure) = error else { return error }
        let key: Key = Key(database: database, name: name)
        attempts[key, default: 0] += 1
        if attempts[key, default: 0] < KeyFailures.attemptsMax { return error }
        return .fatal(
            "can't copy \(description) in \(KeyFailures.attemptsMax) attempts: \(failure.message)\nAdd memory, make the key smaller, "
                + "or leave it out with --exclude. Then run the command again with --replace")
    }

    func succeeded(_ name: [UInt8], in database: Int) { attempts[Key(database: database, name: name)] = nil }

    func removeAll() { attempts = [:] }
}
