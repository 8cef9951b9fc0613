import Structures

/// The cluster version and the replicated parameters that command bodies follow. Only log entries and the loading of a state change them.
@usableFromInline package struct ReplicatedConfiguration {
    @usableFromInline private(set) var version: ClusterVersion = .newest
    private(set) var table: CommandTable
    @usableFromInline private(set) var collections: CollectionLimits = CollectionLimits()
    /// The events that commands must report: those that are published, and those that a change stream may want.
    @usableFromInline private(set) var notified: KeyspaceEventKinds = []
    /// `notify-keyspace-events`.
    private(set) var published: KeyspaceEventKinds = []
    /// Whether there is a `ChangeRule`.
    private(set) var capturesChanges: Bool = false
    /// Whether hash events need the names of their fields.
    var namesFields: Bool { capturesChanges || !published.isDisjoint(with: .subkeys) }
    private(set) var scripts: ScriptLimits = ScriptLimits()
    private(set) var history: HistoryLimits = HistoryLimits()
    private(set) var memory: MemoryParameters = MemoryParameters()
    private(set) var reads: ReadParameters = ReadParameters()
    private(set) var crossShard: CrossShardParameters = CrossShardParameters()
    private(set) var once: OnceParameters = OnceParameters()
    private(set) var producers: StreamProducers.Summary = StreamProducers.Summary()
    private(set) var rules: PlacementRules = PlacementRules()
    /// Whether the end of an entry removes expired keys (DEBUG SET-ACTIVE-EXPIRE).
    package private(set) var removesExpiredKeys: Bool = true
    /// Whether a live import keeps expired user keys and hash fields from being removed (`ImportState`).
    private(set) var isImporting: Bool = false
    /// Whether they also count as alive.
    private(set) var isExpirySuspended: Bool = false
    /// Whether keys that readers no longer see may stay for long.
    private(set) var keepsExpiredKeys: Bool = false
    /// Whether an `OrderedPause` keeps user keys and hash fields from being removed.
    private(set) var isPaused: Bool = false
    /// The patterns of channels whose messages bypass the log.
    private(set) var volatilePatterns: [[UInt8]] = []
    /// The master names under which Sentinel clients find the cluster.
    private(set) var sentinelNames: [String] = SentinelNames.first

    init(table: CommandTable) { self.table = table }

    /// Switches to a version and its commands.
    mutating func setVersion(_ version: ClusterVersion) {
        self.version = version
        table = table.at(version)
    }

    /// Sets the parameters that need no follow-up work when they change.
    mutating func setLimits(_ values: ClusterParameter.Values) {
        (collections, published, scripts, reads) = (values.collections, values.notified, values.scripts, values.reads)
        setCapturesChanges(capturesChanges)
        crossShard = values.crossShard
        once = values.once
        producers = values.producers
    }

    mutating func setCapturesChanges(_ isOn: Bool) {
        capturesChanges = isOn
        notified = isOn ? published.union(.all) : published
    }

    mutating func raiseDefaultScriptLimit() { scripts.raiseDefaultLimit() }
    mutating func setNotified(_ kinds: KeyspaceEventKinds) { notified = kinds }
    mutating func setHistory(_ limits: HistoryLimits) { history = limits }

    /// Sets the memory parameters, and makes `usage` record accesses in the format that the eviction policy reads.
    mutating func setMemory(_ parameters: MemoryParameters, usage: KeyUsage) {
        memory = parameters
        usage.follow(parameters)
    }

    package mutating func setActiveExpiry(_ isOn: Bool) {
        removesExpiredKeys = isOn
        setImporting(isImporting)
    }

    mutating func setImporting(_ isActive: Bool) {
        isImporting = isActive
        isExpirySuspended = isActive && version < .readOnlyImport
        keepsExpiredKeys = !removesExpiredKeys || isPaused || isActive && !isExpirySuspended
    }

    mutating func setPaused(_ isActive: Bool) {
        isPaused = isActive
        setImporting(isImporting)
    }
    mutating func setExpirySuspended(_ isSuspended: Bool) { isExpirySuspended = isSuspended }
    mutating func setVolatilePatterns(_ patterns: [[UInt8]]) { volatilePatterns = patterns }
    mutating func setRules(_ rules: PlacementRules) { self.rules = rules }
    mutating func setSentinelNames(_ names: [String]) { sentinelNames = names }
}

extension Execution {
    @inlinable @inline(__always) package var clusterVersion: ClusterVersion { configuration.version }
    /// The commands available in the current cluster version.
    @inline(__always) package var table: CommandTable { configuration.table }
    /// The sizes at which collections leave their compact encoding.
    @inlinable @inline(__always) package var limits: CollectionLimits { configuration.collections }
    /// The settings for idempotent ids that a new stream gets.
    package var producerDefaults: StreamProducers.Summary { configuration.producers }
    @inlinable @inline(__always) package var notified: KeyspaceEventKinds { configuration.notified }
    @inline(__always) package var scriptLimits: ScriptLimits { configuration.scripts }
    @inline(__always) package var historyLimits: HistoryLimits { configuration.history }
    @inline(__always) package var rules: PlacementRules { configuration.rules }
    /// `maxmemory` and the eviction policy.
    @inline(__always) package var memory: MemoryParameters { configuration.memory }
}
