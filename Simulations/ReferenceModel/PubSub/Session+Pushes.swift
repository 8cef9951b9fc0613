/// The options of CLIENT TRACKING ON.
package struct Tracking: Equatable, Sendable {
    package var flags: Set<String>
    package var prefixes: [String]
    /// 0 for none.
    package var redirection: Int
    /// CLIENT CACHING applies to the next command.
    package var hasOverride: Bool = false

    /// Whether the node tracks the keys that the next command reads.
    package var tracksReads: Bool { !flags.contains("BCAST") && flags.contains("OPTIN") == hasOverride }
}

/// A write that invalidates cached copies.
package struct KeyWrite: Sendable {
    /// Nil if a database was flushed or swapped.
    package var key: String?
    /// The client whose command it was; nil for an expiry and for the cluster's own writes.
    package var writer: ClientID?
}

extension Session {
    /// A RESP2 subscriber may send only a few commands.
    package var isInSubscriberMode: Bool { !usesRESP3 && !topics.isEmpty }

    /// Answers a command that subscriber mode changes or forbids; nil for other commands.
    func answerInSubscriberMode(_ words: Words) -> Answer? {
        guard isInSubscriberMode, SubscriptionCommand(words) == nil else { return nil }
        if words[0] == "PING" { return .texts(["pong", words.count > 1 ? words[1] : ""]) }
        return .error("ERR Can't execute '\(words[0].lowercased())")
    }

    /// CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO; nil for other commands.
    mutating func answerTracking(_ words: Words) -> Answer? {
        switch words[0] == "CLIENT" ? words[1] : "" {
        case "TRACKING" where words[2] == "OFF": tracking = nil
        case "TRACKING": return startTracking(words)
        case "CACHING":
            guard let flags = tracking?.flags else { return .error("ERR CLIENT CACHING can be called only when") }
            guard flags.contains(words[2] == "YES" ? "OPTIN" : "OPTOUT") else {
                return .error("ERR CLIENT CACHING \(words[2]) is only valid when")
            }
            tracking?.hasOverride = true
        case "GETREDIR": return .integer(tracking?.redirection ?? -1)
        case "TRACKINGINFO":
            let flags: [String] = tracking.map { ["on"] + $0.flags.sorted().map { $0.lowercased() } } ?? ["off"]
            return .map([
                .text("flags"), .set(flags.map(Answer.text)), .text("redirect"), .integer(tracking?.redirection ?? -1),
                .text("prefixes"), .unordered((tracking?.prefixes ?? []).map(Answer.text)),
            ])
        default: return nil
        }
        return .ok
    }

    private mutating func startTracking(_ words: Words) -> Answer {
        func values(of option: String) -> [String] { zip(words, words.dropFirst()).filter { $0.0 == option }.map(\.1) }
        let flags: Set<String> = Set(words).intersection(["BCAST", "OPTIN", "OPTOUT", "NOLOOP"])
        let (broadcasts, earlier): (Bool, Set<String>) = (flags.contains("BCAST"), tracking?.flags ?? [])
        var prefixes: [String] = tracking?.prefixes ?? []
        if !broadcasts && words.contains("PREFIX") { return .error("ERR PREFIX option requires BCAST") }
        if tracking != nil && earlier.contains("BCAST") != broadcasts { return .error("ERR You can't switch BCAST mode") }
        if broadcasts && !flags.isDisjoint(with: ["OPTIN", "OPTOUT"]) {
            return .error("ERR OPTIN and OPTOUT are not compatible")
        }
        if flags.isSuperset(of: ["OPTIN", "OPTOUT"]) { return .error("ERR You can't specify both") }
        if flags.union(earlier).isSuperset(of: ["OPTIN", "OPTOUT"]) { return .error("ERR You can't switch OPTIN/OPTOUT") }
        for prefix in values(of: "PREFIX") {
            if prefixes.contains(where: { $0.hasPrefix(prefix) || prefix.hasPrefix($0) }) { return .error("ERR Prefix '") }
            prefixes.append(prefix)
        }
        tracking = Tracking(flags: flags, prefixes: prefixes, redirection: values(of: "REDIRECT").first.flatMap { Int($0) } ?? 0)
        return .ok
    }
}
