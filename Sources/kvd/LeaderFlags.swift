import ArgumentParsing
import Node

/// The options that say where leaders should run.
enum LeaderFlags {
    private static let moveLeaders: Option<Switch> = Option(
        "move-leaders", default: .on, placeholder: "on|off",
        help: "Spread the leaders of the shards over the machines, and move them to --leader-zone.")
    private static let leaderZone: Option<String> = AnnounceFlags.name(
        "leader-zone", "Prefer leaders whose --zone has this name. Use the same name on all nodes.")

    static let all: [any Declaration] = [moveLeaders, leaderZone]

    static func options(_ values: Values) -> LeaderOptions {
        var options: LeaderOptions = LeaderOptions()
        options.movesLeaders = values[moveLeaders] == .on
        options.zone = values[ifGiven: leaderZone] ?? ""
        return options
    }
}
