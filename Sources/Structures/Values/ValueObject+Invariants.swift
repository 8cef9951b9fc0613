extension ValueObject {
    /// Crashes if the value's pages, counters and indexes disagree. It reads the whole value.
    package final func checkStructure(seed: UInt64) {
        // A list keeps the chunks that it got under an earlier, larger limit.
        var limits: CollectionLimits = CollectionLimits()
        limits.listSize = -5
        switch typed {
        case .list(let list): list._checkInvariants(limits: limits)
        case .set(let set): set._checkInvariants()
        case .sortedSet(let set): set._checkInvariants(seed: seed)
        case .hash(let hash): hash._checkInvariants()
        case .stream(let stream): stream._checkInvariants()
        case .json(let document): document._checkInvariants()
        case .filter(let filter): filter._checkInvariants()
        }
    }
}
