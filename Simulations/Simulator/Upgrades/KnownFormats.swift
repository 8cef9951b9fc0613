import Database

/// What a release can read, as the numbers and names that it stores and sends. It is written down a second time, and without the
/// product's enums, so that a new case is unknown to the previous release without any change here.
struct KnownFormats {
    private(set) var version: ClusterVersion
    /// The most arguments after each code. A release ignores an internal command that has more.
    var internalCommands: [UInt8: Int]
    /// The values of the first argument, for the internal commands in which it selects a message.
    var messageKinds: [UInt8: Set<UInt8>]
    var systemKeys: Set<UInt8>
    var frames: Set<UInt8>
    /// The names in a state file's header.
    var parameters: Set<String>

    /// Release 0.7.0. Change it only together with `ClusterVersion.newest`.
    static let previousRelease: KnownFormats = KnownFormats(
        version: .eighth,
        internalCommands: [
            1: 2, 16: .max, 17: 2, 18: 4, 19: 0, 20: 0, 21: 1, 32: 2, 33: 1, 34: 0, 35: .max, 48: .max, 49: 1, 64: 2, 65: 3,
            66: 1,
            79: 1, 80: 3, 81: 2, 82: 1, 83: 2, 96: 2, 97: 1, 112: .max, 113: .max, 114: .max, 128: 9, 129: .max, 150: 1,
            168: .max,
            169: 3, 184: 1, 192: 4, 193: 1, 194: 3, 195: 2, 196: .max, 197: 3, 198: .max, 199: 3, 200: 2, 201: 3, 202: 5, 203: 1,
            204: .max, 205: 2, 210: 7, 216: .max, 224: .max, 225: 1, 240: 0,
        ],
        messageKinds: [199: codes(1...12, 20...24), 200: codes(1...12), 201: codes(1...19, 23...25, 27...27, 36...42, 50...54)],
        systemKeys: codes(1...14, 17...29, 31...31, 34...36, 40...46, 48...48, 55...57, 61...62, 70...70),
        frames: codes(1...14, 16...27, 32...33, 46...46, 52...54, 57...60),
        parameters: Set(
            [
                "hash-max-listpack-entries", "hash-max-listpack-value", "list-max-listpack-size", "set-max-intset-entries",
                "set-max-listpack-entries", "set-max-listpack-value", "zset-max-listpack-entries", "zset-max-listpack-value",
                "stream-node-max-bytes", "stream-node-max-entries", "hll-sparse-max-bytes", "pubsub-history-messages",
                "pubsub-history-bytes", "pubsub-history-seconds", "pubsub-resume-by-name", "script-max-instructions",
                "script-max-bytes", "notify-keyspace-events", "protected-mode", "acl-pubsub-default", "maxmemory",
                "maxmemory-policy",
                "maxmemory-samples", "lfu-log-factor", "lfu-decay-time", "memory-maxmemory-ceiling", "memory-node-ceiling",
                "memory-work-bytes", "memory-node", "memory-node-limit", "memory-node-used", "memory-charged", "read-consistency",
                "read-lease-ms", "read-max-staleness-ms", "cross-shard-timeout-ms", "cross-shard-max-bytes", "pipeline-order",
                "cluster-version", "next-command-time", "causal-time", "once-window-seconds", "once-max-replies",
                "stream-idmp-duration", "stream-idmp-maxsize",
            ] + (0..<16).map { "version-barrier-\($0)" }))

    private static func codes(_ ranges: ClosedRange<UInt8>...) -> Set<UInt8> { Set(ranges.joined()) }
}
