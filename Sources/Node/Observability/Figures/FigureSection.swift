import Base

/// Figures that INFO shows under one heading.
struct FigureSection: Sendable {
    let name: String
    /// Who is shown it.
    enum Audience {
        /// Everybody who asks INFO.
        case all
        /// Who asks for it by name, or by `all` and `everything`.
        case request
        /// Who asks for it by name alone.
        case name
    }

    var shownBy = Audience.all
    let figures: [Figure]

    var title: String { name == "cpu" ? "CPU" : name.prefix(1).uppercased() + name.dropFirst() }

    /// In the order in which INFO shows them.
    static let all: [FigureSection] = [
        server, clients, memory, persistence, stats, replication, cpu, modules, errorStatistics, cluster, keyspace, coracle,
        commandStatistics, latencyStatistics, sentinel,
    ]

    /// A figure by its name in INFO, or one of those that INFO does not show.
    static func figure(_ name: String) -> Figure {
        let figure = (all.flatMap(\.figures) + FigureSection.besides).first { $0.name == name }
        check(figure != nil, "a reply shows figures that are written down")
        return figure ?? .constant(name, "")
    }
}
