extension Stream {
    package struct Pending: Equatable, Sendable {
        /// Empty after XNACK. The delivery time is then 0.
        package var consumer: String
        package var deliveryTime: Int
        package var deliveryCount: Int
        /// Its place in the order of the releases; 0 unless it is released.
        package var release: Int = 0

        var nextDeliveryCount: Int { deliveryCount == .max ? .max : deliveryCount + 1 }
    }

    package struct Consumer: Equatable, Sendable {
        /// Its last attempt to read or claim.
        package var seenTime: Int
        /// The last time that an entry became pending for it.
        package var activeTime: Int?
    }

    package struct Group: Equatable, Sendable {
        package var lastID: ID
        package var entriesRead: Int?
        package var consumers: [String: Consumer] = [:]
        package var pending: [ID: Pending] = [:]
        var releaseCount: Int = 0

        /// In ascending order.
        package func pendingEntries(of consumer: String? = nil) -> [(key: ID, value: Pending)] {
            pending.filter { consumer == nil || $0.value.consumer == consumer }.sorted { $0.key < $1.key }
        }

        mutating func assign(_ id: ID, to consumer: String, deliveryCount: Int, at now: Int) {
            pending[id] = Pending(consumer: consumer, deliveryTime: now, deliveryCount: deliveryCount)
            consumers[consumer]?.activeTime = now
        }
    }

    /// The state of idempotent XADD (docs/guides/retries.md).
    package struct Producers: Equatable, Sendable {
        package struct Record: Equatable, Sendable {
            package var producer: String
            var name: String
            package var id: ID
        }

        package var seconds: Int = 100
        package var idsMax: Int = 100
        package var addedCount: Int = 0
        package var duplicateCount: Int = 0
        var records: [Record] = []

        /// An id expires by the time in its entry's ID.
        package func records(at now: Int) -> [Record] { records.filter { Int($0.id.time) > now - 1000 * seconds } }

        func entry(of producer: String, _ name: String, at now: Int) -> ID? {
            records(at: now).first { $0.producer == producer && $0.name == name }?.id
        }

        mutating func remember(_ record: Record, at now: Int) {
            records = (records(at: now) + [record]).sorted { ($0.id, $0.name) < ($1.id, $1.name) }
            addedCount += 1
            let own: [Int] = records.indices.filter { records[$0].producer == record.producer }
            if own.count > idsMax { records.remove(at: own[0]) }
        }
    }

    /// The pending entries in the order in which XREADGROUP CLAIM takes them.
    func claimOrder(of group: Group) -> [(key: ID, value: Pending)] {
        func order(_ id: ID, _ pending: Pending) -> (Int, Int, ID) {
            pending.consumer.isEmpty ? (0, pending.release, id) : (1, pending.deliveryTime, id)
        }
        return group.pending.filter { entry($0.key) != nil }.sorted { order($0.key, $0.value) < order($1.key, $1.value) }
    }
}
