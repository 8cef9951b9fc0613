import Database

/// What a release can read, as the numbers and names that it stores and sends. It is written down a second time, and without the
/// product's enums, so that a new case is unknown to the previous release without any change here.
struct KnownFormats {
    private(set) var version: ClusterVersion
    /// The most arguments after each code. A release ignores an internal command that has more.
    var internalCommands: [UInt8: Int]
    /// The values of the first argument, for the internal commands in which it selects a message.
    var messageKinds: [UInt8: Set<UInt8>]
    /// Those that a shard sends without knowing the receiver's version. Below their version, every release ignores them.
    let ignoredMessageKinds: [UInt8: Set<UInt8>] = [201: [42]]
    var systemKeys: Set<UInt8>
    var frames: Set<UInt8>
    /// The names in a state file's header.
    var parameters: Set<String>

    /// Release 0.6.0. Change it only together with `ClusterVersion.newest`.
    static let previousRelease: KnownFormats = {
        var formats: KnownFormats = oldestRelease
        formats.version = .seventh
        formats.internalCommands.merge([21: 1, 33: 1, 34: 0, 35: .max, 195: 2, 202: 5, 224: .max, 225: 1, 240: 0]) { $1 }
        formats.messageKinds.merge([199: codes(20...24), 200: codes(8...8, 12...12), 201: codes(36...42)]) { $0.union($1) }
        formats.systemKeys.formUnion(codes(18...19, 31...31, 40...41, 44...46))
        formats.frames.formUnion(codes(54...54, 57...59))
        formats.parameters.formUnion(["once-window-seconds", "once-max-replies", "stream-idmp-duration", "stream-idmp-maxsize"])
        formats.parameters.formUnion((0..<16).map { "version-barrier-\($0)" })
        return formats
    }()

    /// Release 0.5.0, the oldest that a hold can return to.
    static let oldestRelease: KnownFormats = KnownFormats(
        version: .sixth,
        internalCommands: [
            1: 2, 16: .max, 17: 2, 18: 4, 19: 0, 20: 0, 32: 2, 48: .max, 49: 1, 64: 2, 65: 3, 66: 1, 79: 1, 80: 3, 81: 2, 82: 1,
            96: 2, 97: 1, 112: .max, 113: .max, 114: .max, 128: 9, 129: .max, 150: 1, 168: .max, 169: 3, 184: 1, 192: 4, 193: 1,
            194: 3, 195: 1, 196: .max, 197: 3, 198: .max, 199: 3, 200: 2, 201: 3, 202: 4, 203: 1, 204: .max, 205: 2, 210: 7,
            216: .max,
        ],
        messageKinds: [199: codes(1...12), 200: codes(1...7, 9...11), 201: codes(1...19, 23...25, 27...27)],
        systemKeys: codes(1...14, 17...17, 20...29, 34...36, 42...43, 48...48, 55...56),
        frames: codes(1...13, 16...27, 32...33, 46...46, 52...53),
        parameters: [
            "hash-max-listpack-entries", "hash-max-listpack-value", "list-max-listpack-size", "set-max-intset-entries",
            "set-max-listpack-entries", "set-max-listpack-value", "zset-max-listpack-entries", "zset-max-listpack-value",
            "stream-node-max-bytes", "stream-node-max-entries", "hll-sparse-max-bytes", "pubsub-history-messages",
            "pubsub-history-bytes", "pubsub-history-seconds", "pubsub-resume-by-name", "script-max-instructions",
            "script-max-bytes", "notify-keyspace-events", "protected-mode", "acl-pubsub-default", "maxmemory", "maxmemory-policy",
            "maxmemory-samples", "lfu-log-factor", "lfu-decay-time", "memory-maxmemory-ceiling", "memory-node-ceiling",
            "memory-work-bytes", "memory-node", "memory-node-limit", "memory-node-used", "memory-charged", "read-consistency",
            "read-lease-ms", "read-max-staleness-ms", "cross-shard-timeout-ms", "cross-shard-max-bytes", "pipeline-order",
            "cluster-version", "next-command-time", "causal-time",
        ])

    private static func codes(_ ranges: ClosedRange<UInt8>...) -> Set<UInt8> { Set(ranges.joined()) }
}

extension RunOptions {
    /// The release that nodes are upgraded from, if the run mixes releases.
    var earlierRelease: KnownFormats { seed % 11 < 7 || staysAtPreviousVersion ? .previousRelease : .oldestRelease }
}
