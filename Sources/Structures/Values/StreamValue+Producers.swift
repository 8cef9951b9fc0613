import Base

// Changes to the idempotent ids of a stream. They go through here so that the journal learns of them.
extension StreamValue {
    package var producerSummary: StreamProducers.Summary { producers?.summary ?? StreamProducers.Summary() }

    /// Whether it has state that only Redis 8.6 and later know: idempotent ids or their settings, or released entries.
    package var hasRedis8State: Bool { producers != nil || groups.releasedCount > 0 }

    /// Sets the settings and counters, and keeps the ids.
    package func setProducerSummary(_ summary: StreamProducers.Summary) {
        if let producers { producers.summary = summary } else { producers = StreamProducers(summary) }
        if producers?.isBlank == true { producers = nil }
    }

    /// Sets the settings and counters, and forgets all ids. Returns a value to be freed.
    package func resetProducers(_ summary: StreamProducers.Summary) -> StreamValue {
        let remains: StreamValue = StreamValue()
        remains.producers = exchange(&producers, with: nil)
        setProducerSummary(summary)
        journal?.reset(producers: summary)
        return remains
    }

    /// The entry that an id has added, unless the id has expired.
    package func entry(ofProducer producer: ByteView, name: ByteView, now: Int64) -> StreamID? {
        guard let id = producers?.find(producer: producer, name: name)?.id else { return nil }
        return id.milliseconds >= producerSummary.oldestTime(now: now) ? id : nil
    }

    /// Counts and stores an id, and forgets its producer's oldest one if there are too many.
    package func remember(_ record: StreamProducers.Record, seed: UInt64) {
        put(record, seed: seed)
        producers?.summary.added &+= 1
        if let excess = producers?.excess(of: record.producer) { forget(excess) }
    }

    /// Stores or replaces an id.
    package func put(_ record: StreamProducers.Record, seed: UInt64) {
        let producers: StreamProducers = self.producers ?? StreamProducers(StreamProducers.Summary())
        self.producers = producers
        if let old = producers.find(producer: record.producer, name: record.name) { producers.remove(old) }
        producers.insert(record, seed: seed)
        journal?.changed(record)
    }

    /// - Parameter record: one that `producers` has returned.
    package func forget(_ record: StreamProducers.Record) {
        journal?.removed(record)
        producers?.remove(record)
        if producers?.isBlank == true { producers = nil }
    }

    /// Removes some of the expired ids: more than one write adds, and few enough for any write.
    @inline(never)
    package func removeExpiredIDs(now: Int64) {
        let oldestTime: UInt64 = producerSummary.oldestTime(now: now)
        for _ in 0..<16 {
            guard let record = producers?.oldest, record.id.milliseconds < oldestTime else { return }
            forget(record)
        }
    }
}
