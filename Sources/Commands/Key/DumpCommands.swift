import Base
import Database
import RESP
import Structures

// DUMP and RESTORE: values in Redis's serialization format.
enum DumpCommands {
    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "dump", "key:k",
            arity: 2, [.readonly], [.keyspace], keys: [.key(1, [.readOnly, .access])], group: .generic, since: "2.6.0",
            complexity: "O(N) for a value of N bytes", summary: "Serializes a key's value in Redis's RDB format.",
            tips: ["nondeterministic_output"],
            body: .read(dump, reply: .replicated, work: .firstKey)),
        CommandDefinition(
            "migrate",
            "host port:i key:k destination-db:i timeout:i [COPY] [REPLACE] [AUTH password] [AUTH2 "
                + "(username password)] [KEYS key:k...]",
            arity: -6, [], [.keyspace, .dangerous],
            keys: [
                .key(3, [.readWrite, .access, .delete]),
                KeySpecification(
                    [.readWrite, .access, .delete, .incomplete], begin: .keyword("KEYS", from: -2),
                    find: .range(last: -1, step: 1, limit: 0)),
            ], sharding: .placed(.anyShard), group: .generic, since: "2.6.0", complexity: "O(1)",
            summary: "Not supported: a node connects only to the nodes of its own cluster.", access: .migrate),
        CommandDefinition(
            "restore", "key:k ttl:i serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds:i] [FREQ frequency:i]",
            arity: -4, [.write, .denyOOM], [.keyspace, .dangerous], keys: [.key(1, [.overwrite, .update])],
            group: .generic, since: "2.6.0", complexity: "O(N) for a value of N bytes, O(N*log(N)) for sorted sets",
            summary: "Creates a key from a DUMP payload.",
            body: .write(restore, reply: .short, work: .result)),
    ]

    private static func dump(_ execution: Execution) {
        guard let entry = execution.lookupRead(execution.arguments[1]) else { return execution.reply.null() }
        let size: Int = entry.isString ? 0 : size(of: entry, execution)
        if size > RDBFormat.stringBytesMax {
            return execution.reply.error("ERR the value is larger than the 512 MiB that one reply can hold")
        }
        if !execution.allowsTemporaryMemory(entry.holds(.json) ? size : entry.estimatedBytes) { return }
        let payload = ByteBuffer(capacity: 256)
        RDBEncoder(payload).append(entry)
        DumpPayload.appendFooterForType(to: payload)
        execution.reply.bulk(payload.view)
    }

    /// The memory of a stream, of field TTLs and of a compact encoding includes spare capacity, which differs between replicas.
    private static func size(of entry: StoredKey, _ execution: Execution) -> Int {
        let value: CollectionValue = entry.collection
        let hasSpareCapacity: Bool
        switch value.typed {
        case .list, .set, .sortedSet, .hash: hasSpareCapacity = entry.hasFieldExpiries || value.isBarePage
        case .stream, .filter: hasSpareCapacity = true
        case .json(let document): return document.textBytes
        }
        return hasSpareCapacity && execution.clusterVersion >= .historyIndependence ? value.estimatedBytes : value.memoryBytes
    }

    /// The options of RESTORE.
    private struct RestoreOptions {
        var replaces = false
        var isAbsolute = false
        /// IDLETIME: seconds since the key was last used.
        var idleSeconds: Int64?
        /// FREQ: the key's LFU counter.
        var frequency: Int64?
    }

    private static func restoreOptions(_ execution: Execution) -> RestoreOptions? {
        let arguments = execution.arguments
        var options = RestoreOptions()
        var index = 4
        while index < arguments.count {
            let word = arguments[index]
            let hasNext = index + 1 < arguments.count
            if word.equalsIgnoringCase("replace") {
                options.replaces = true
            } else if word.equalsIgnoringCase("absttl") {
                options.isAbsolute = true
            } else if word.equalsIgnoringCase("idletime"), hasNext, options.frequency == nil {
                guard let value = execution.integerArgument(index + 1) else { return nil }
                if value < 0 {
                    execution.reply.error("ERR Invalid IDLETIME value, must be >= 0")
                    return nil
                }
                options.idleSeconds = Int64(value)
                index += 1
            } else if word.equalsIgnoringCase("freq"), hasNext, options.idleSeconds == nil {
                guard let value = execution.integerArgument(index + 1) else { return nil }
                if value < 0 || value > 255 {
                    execution.reply.error("ERR Invalid FREQ value, must be >= 0 and <= 255")
                    return nil
                }
                options.frequency = Int64(value)
                index += 1
            } else {
                execution.syntaxError()
                return nil
            }
            index += 1
        }
        return options
    }

    private static func restore(_ execution: Execution) {
        let key = execution.arguments[1]
        guard let options = restoreOptions(execution) else { return }
        if execution.lookupWrite(key) != nil, !options.replaces {
            return execution.reply.error("BUSYKEY Target key name already exists.")
        }
        guard let time = execution.integerArgument(2) else { return }
        if time < 0 { return execution.reply.error("ERR Invalid TTL value, must be >= 0") }
        let (expiryTime, overflow) = Int64(time).addingReportingOverflow(options.isAbsolute ? 0 : execution.nowMilliseconds)
        if overflow { return execution.invalidExpireTime() }
        guard let (body, version) = DumpPayload.open(execution.arguments[3]),
            !execution.isFirstReleaseEntry || FirstReleaseRules.restores(version: version)
        else {
            return execution.reply.error("ERR DUMP payload version or checksum are wrong")
        }
        let decompressedBytesMax: Int = min(RDBFormat.expandedBytesMax, execution.growthBytesMax)
        let reader = RDBReader(body, expandedBytesMax: decompressedBytesMax)
        // The reader owns the bytes of a decompressed string.
        withExtendedLifetime(reader) {
            do throws(RDBError) {
                let value = try DumpPayload.value(
                    reader, version: version, seed: execution.keyspace.seed, limits: execution.limits,
                    isFirstRelease: execution.isFirstReleaseEntry, clusterVersion: execution.clusterVersion)
                if !execution.reserve(max(0, value.estimatedBytes - body.count)) { return }
                put(value, at: key, expiryTime: time == 0 ? nil : expiryTime, options, execution)
            } catch {
                if case .tooLarge = error, decompressedBytesMax < RDBFormat.expandedBytesMax,
                    !execution.reserve(decompressedBytesMax + 1)
                {
                    return
                }
                switch error {
                case .invalidJSON, .unsupportedJSONVersion, .invalidFilter:
                    execution.reply.error(text: "ERR Bad data format: " + error.text)
                default: execution.reply.error("ERR Bad data format")
                }
            }
        }
    }

    /// Stores the restored value. If its expiry time has passed, it is not stored, but the old value is still deleted.
    private static func put(
        _ value: RDBValue, at key: ByteView, expiryTime: Int64?, _ options: RestoreOptions, _ execution: Execution
    ) {
        if let expiryTime, expiryTime <= execution.expiryCutoff {
            execution.delete(key)
            return execution.reply.ok()
        }
        let change: ExpiryChange = expiryTime.map { .at($0) } ?? .none
        // A replaced key also gets the `new` event, because Redis deletes the old key first.
        if execution.peek(key) != nil { execution.notify(.new, "new", key) }
        switch value {
        case .string(let bytes): execution.setString(key, bytes, expiryTime: change)
        case .collection(let collection): execution.setCollection(key, collection, expiryTime: change)
        }
        execution.notify(.generic, "restore", key)
        if let entry = execution.keyspace.find(key) {
            execution.usage.set(
                idleSeconds: options.idleSeconds, frequency: options.frequency, of: entry, at: execution.observedTime)
        }
        execution.reply.ok()
    }
}

extension RDBValue {
    fileprivate var estimatedBytes: Int {
        switch self {
        case .string(let bytes): bytes.count
        case .collection(let collection): collection.estimatedBytes
        }
    }
}
