import Client

/// The model of a space-time diagram: when each node recorded its state, the markers, and the frames in flight. Times are in
/// microseconds.
package struct SpaceTime: Equatable, Sendable {
    /// A node's timeline.
    package struct Node: Equatable, Sendable {
        package var id: Int
        /// The label next to the timeline: "leader, term 3".
        package var note: String
        /// When the node recorded its state, as Unix time by its own clock. Nil for a missing node.
        package var recordedAt: Double?
        /// How long the node held back replies after recording; 0 if it did not.
        package var heldFor: Double
        /// Nil in an unsharded cluster.
        package var shard: Int?

        package init(id: Int, note: String, recordedAt: Double?, heldFor: Double = 0) {
            self.id = id
            self.note = note
            self.recordedAt = recordedAt
            self.heldFor = heldFor
        }
    }

    /// The marker from one node to another, which may never have arrived.
    package struct Marker: Equatable, Sendable {
        package var from: Int
        package var to: Int
        /// The arrival time, relative to when the receiver recorded its state. Nil if the part does not store it.
        package var arrivedAfter: Double?
        /// Why the channel's recording ended without the marker; nil if the marker arrived.
        package var absence: String?

        package init(from: Int, to: Int, arrivedAfter: Double?, absence: String? = nil) {
            self.from = from
            self.to = to
            self.arrivedAfter = arrivedAfter
            self.absence = absence
        }
    }

    /// Frames that crossed the cut on one channel.
    package struct InFlightFrames: Equatable, Sendable {
        package var from: Int
        package var to: Int
        package var count: Int
        package var bytes: Int
        /// Frame counts by type, in order of first appearance.
        package var kinds: [Kind]

        package struct Kind: Equatable, Sendable {
            package var name: String
            package var count: Int

            package init(name: String, count: Int) {
                self.name = name
                self.count = count
            }
        }

        /// - Parameter frames: the type of each frame; empty if the content was dropped.
        package init(from: Int, to: Int, count: Int, bytes: Int, frames: [String]) {
            self.from = from
            self.to = to
            self.count = count
            self.bytes = bytes
            kinds = []
            for frame in frames {
                if let index = kinds.firstIndex(where: { $0.name == frame }) {
                    kinds[index].count += 1
                } else {
                    kinds.append(Kind(name: frame, count: 1))
                }
            }
        }

        /// A caption such as "1 → 2: 3 frames, 1.2 KiB: append (2), heartbeat".
        package var text: String {
            var text = "\(from) → \(to): \(count) \(count == 1 ? "frame" : "frames"), \(byteSize(Int64(bytes)))"
            if !kinds.isEmpty {
                text += ": " + kinds.map { $0.count == 1 ? $0.name : "\($0.name) (\($0.count))" }.joined(separator: ", ")
            }
            return text
        }
    }

    package var title: String
    package var subtitle: String
    /// Sorted by ID.
    package var nodes: [Node]
    package var markers: [Marker]
    package var flights: [InFlightFrames]
    /// Notes printed below the diagram.
    package var notes: [String]

    package init(
        title: String, subtitle: String, nodes: [Node], markers: [Marker], flights: [InFlightFrames], notes: [String] = []
    ) {
        self.title = title
        self.subtitle = subtitle
        self.nodes = nodes
        self.markers = markers
        self.flights = flights
        self.notes = notes
    }

    // MARK: layout

    /// Positions on the time axis, which starts at the earliest recording.
    package struct Layout: Equatable, Sendable {
        /// Recording times by node ID. Missing nodes have none.
        package var records: [Int: Double] = [:]
        /// For each of `markers`, when it arrived or the receiver stopped waiting for it. Nil if the sender or receiver did not
        /// record its state.
        package var arrivals: [Double?] = []
        /// How far each node was shifted from its own clock, so that no marker arrives before it was sent.
        package var shifts: [Int: Double] = [:]
        /// The time of the last event.
        package var end = 0.0
        /// Whether some arrival times are estimated, because the parts don't store them.
        package var hasEstimates = false
    }

    /// Lays out events by the nodes' clocks, corrected for clock skew.
    ///
    /// Causality is more reliable than clocks: if a marker would arrive before it was sent, its receiver is shifted later, which
    /// may shift further nodes. This converges because each duration is measured on one clock, so no cycle of markers takes
    /// negative time.
    package func layout() -> Layout {
        var layout = Layout()
        let recorded = nodes.compactMap { node in node.recordedAt.map { (node.id, $0) } }
        guard let first = recorded.map(\.1).min() else { return layout }
        for (id, time) in recorded { layout.records[id] = time - first }
        for _ in recorded {
            for marker in markers where marker.absence == nil {
                guard let sent = layout.records[marker.from], let record = layout.records[marker.to] else { continue }
                let late = sent - (record + (marker.arrivedAfter ?? 0))
                // Ignore rounding errors below a microsecond.
                if marker.arrivedAfter != nil && late >= 1 {
                    layout.records[marker.to] = record + late
                    layout.shifts[marker.to, default: 0] += late
                }
            }
        }
        let start = layout.records.values.min() ?? 0
        for (id, time) in layout.records { layout.records[id] = time - start }
        let span = layout.records.values.max() ?? 0
        for marker in markers {
            guard let record = layout.records[marker.to], let sent = layout.records[marker.from] else {
                layout.arrivals.append(nil)
                continue
            }
            if let after = marker.arrivedAfter {
                layout.arrivals.append(record + after)
            } else {
                layout.hasEstimates = true
                layout.arrivals.append(max(record, sent + max(span, 1) / 4))
            }
        }
        layout.end = (layout.arrivals.compactMap { $0 } + Array(layout.records.values)).max() ?? 0
        return layout
    }

    /// Notes about clock corrections and estimated times.
    package func clockNotes(_ layout: Layout) -> [String] {
        var notes: [String] = []
        for node in nodes {
            guard let shift = layout.shifts[node.id] else { continue }
            notes.append(
                "Clocks disagree: by its own clock, node \(node.id) received a marker before it was sent; it is drawn \(SpaceTime.duration(shift)) later."
            )
        }
        if layout.hasEstimates {
            notes.append("These parts use an older format without marker arrival times, so the arrow ends are estimated.")
        }
        return notes
    }

    /// Formats a duration, such as "850 µs", "1.25 ms" or "3.20 s".
    package static func duration(_ microseconds: Double) -> String {
        if microseconds < 1_000 { return "\(fixed(microseconds, 0)) µs" }
        if microseconds < 1_000_000 { return "\(fixed(microseconds / 1_000, 2)) ms" }
        return "\(fixed(microseconds / 1_000_000, 2)) s"
    }
}
