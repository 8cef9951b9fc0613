/// How often named events have happened, such as the rare branches that a run took.
package struct EventCounts: Equatable, Sendable {
    private var counts: [String: Int] = [:]

    package init() {}

    /// Parses `text`.
    package init(text: Substring) {
        for pair in text.split(separator: " ") {
            let parts: [Substring] = pair.split(separator: "=")
            if parts.count == 2, let times = Int(parts[1]) { add(String(parts[0]), times: times) }
        }
    }

    package subscript(name: String) -> Int { counts[name] ?? 0 }

    package var names: [String] { counts.keys.sorted() }
    package var text: String { names.map { "\($0)=\(self[$0])" }.joined(separator: " ") }
    var json: String { "{" + names.map { "\"\($0)\":\(self[$0])" }.joined(separator: ",") + "}" }

    package mutating func add(_ name: String, times: Int = 1) { if times > 0 { counts[name, default: 0] += times } }
    package mutating func add(_ other: EventCounts) { counts.merge(other.counts, uniquingKeysWith: +) }
}
