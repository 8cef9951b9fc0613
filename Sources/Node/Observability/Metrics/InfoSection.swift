import Base

/// Metrics that INFO shows under one heading.
struct InfoSection: Sendable {
    let name: String
    /// When INFO shows the section.
    enum Audience {
        /// By default.
        case all
        /// When asked for by name, or with `all` or `everything`.
        case request
        /// Only when asked for by name.
        case name
    }

    var shownBy = Audience.all
    let metrics: [Metric]

    var title: String { name == "cpu" ? "CPU" : name.prefix(1).uppercased() + name.dropFirst() }

    /// In the order in which INFO shows them.
    static let all: [InfoSection] = [
        server, clients, memory, persistence, stats, replication, cpu, modules, errorStatistics, cluster, keyspace, coracle,
        sharding,
        commandStatistics, latencyStatistics, sentinel,
    ]

    /// Looks up a metric by name, including those that INFO does not show.
    static func metric(_ name: String) -> Metric {
        let metric = (all.flatMap(\.metrics) + InfoSection.metricsOutsideInfo).first { $0.name == name }
        check(metric != nil, "a reply shows only metrics that are defined")
        return metric ?? .constant(name, "")
    }
}
