import Base
import Database
import RESP

/// CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
struct TrackingCommands: LocalCommandFamily {
    let call: LocalCall
    let tracker: KeyTracker

    func run(_ local: LocalCommand) {
        switch local {
        case .clientTracking: clientTracking()
        case .clientCaching: clientCaching()
        case .clientTrackingInfo: clientTrackingInfo()
        case .clientGetRedirection: connection.writer.integer(connection.trackingRedirection)
        default: unreachable("a local command is routed to its own family")
        }
    }

    /// The options of a CLIENT TRACKING command.
    private struct TrackingRequest {
        var options: ClientTracking.Options = []
        var redirection: UInt64 = 0
        var prefixes: [ByteView] = []
    }

    private func clientTracking() {
        guard let request = trackingRequest() else { return }
        if arguments[2].equalsIgnoringCase("off") {
            tracker.stop(connection)
        } else if !arguments[2].equalsIgnoringCase("on") {
            return replyError("ERR syntax error")
        } else {
            if let reason = rejectionReason(for: request, connection.tracking) { return replyError(reason) }
            tracker.start(
                connection, options: request.options, redirection: request.redirection, prefixes: request.prefixes.map(\.array))
        }
        connection.writer.ok()
    }

    /// Parses the arguments after ON or OFF; nil after replying with an error.
    private func trackingRequest() -> TrackingRequest? {
        var request = TrackingRequest()
        var index = 3
        while index < arguments.count {
            let word = arguments[index]
            let hasValue = index + 1 < arguments.count
            if word.equalsIgnoringCase("redirect"), hasValue {
                index += 1
                if request.redirection != 0 {
                    replyError("ERR A client can only redirect to a single other client")
                    return nil
                }
                guard let number = parseInteger(arguments[index]) else {
                    replyError("ERR value is not an integer or out of range")
                    return nil
                }
                guard let number = UInt64(exactly: number), let target = node.clients[number], !target.isClosing else {
                    replyError(
                        node.describer.errorForRemoteClient(UInt64(bitPattern: number))
                            ?? "ERR The client ID you want redirect to does not exist")
                    return nil
                }
                request.redirection = number
            } else if word.equalsIgnoringCase("prefix"), hasValue {
                index += 1
                request.prefixes.append(arguments[index])
            } else if word.equalsIgnoringCase("bcast") {
                request.options.insert(.broadcasts)
            } else if word.equalsIgnoringCase("optin") {
                request.options.insert(.optIn)
            } else if word.equalsIgnoringCase("optout") {
                request.options.insert(.optOut)
            } else if word.equalsIgnoringCase("noloop") {
                request.options.insert(.noLoop)
            } else if word.equalsIgnoringCase("groups") {
                request.options.insert(.groups)
            } else {
                replyError("ERR syntax error")
                return nil
            }
            index += 1
        }
        return request
    }

    /// The error if a request's options conflict with each other or with those already in effect.
    private func rejectionReason(for request: TrackingRequest, _ existing: ClientTracking?) -> String? {
        let options = request.options
        let broadcasts = options.contains(.broadcasts)
        if !broadcasts && !request.prefixes.isEmpty { return "ERR PREFIX option requires BCAST mode to be enabled" }
        if let existing, existing.options.contains(.broadcasts) != broadcasts {
            return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it "
                + "with a different mode."
        }
        if broadcasts && !options.isDisjoint(with: [.optIn, .optOut]) {
            return "ERR OPTIN and OPTOUT are not compatible with BCAST"
        }
        if options.isSuperset(of: [.optIn, .optOut]) { return "ERR You can't specify both OPTIN mode and OPTOUT mode" }
        if let existing = existing?.options,
            options.contains(.optIn) && existing.contains(.optOut) || options.contains(.optOut) && existing.contains(.optIn)
        {
            return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it "
                + "with a different mode."
        }
        return broadcasts ? rejectionReason(for: request.prefixes, existing: existing?.prefixes ?? []) : nil
    }

    /// A client's prefixes must not overlap, or it would get two invalidations for one key.
    private func rejectionReason(for prefixes: [ByteView], existing: [[UInt8]]) -> String? {
        let count = prefixes.count + tracker.prefixes.all.count
        if count > context.options.limits.trackedPrefixesMax {
            return
                "ERR the clients of this node would have \(count) prefixes, over the limit of \(context.options.limits.trackedPrefixesMax)"
        }
        let overlapping = Self.overlapping(prefixes.map(\.array) + existing)
        for (index, prefix) in prefixes.enumerated() where overlapping[index] {
            for other in existing where other.withView({ Self.overlap($0, prefix) }) {
                return
                    "ERR Prefix '\(prefix.text)' overlaps with an existing prefix '\(String(decoding: other, as: UTF8.self))'. "
                    + "Prefixes for a single client must not overlap."
            }
            for other in prefixes[(index + 1)...] where Self.overlap(prefix, other) {
                return "ERR Prefix '\(prefix.text)' overlaps with another provided prefix '\(other.text)'. "
                    + "Prefixes for a single client must not overlap."
            }
        }
        return nil
    }

    /// Finds the prefixes that overlap another one. In sorted order, a prefix is directly followed by all that begin with it.
    private static func overlapping(_ prefixes: [[UInt8]]) -> [Bool] {
        var found = [Bool](repeating: false, count: prefixes.count)
        var shortest: Int?
        for index in prefixes.indices.ordered(by: { prefixes[$0].lexicographicallyPrecedes(prefixes[$1]) }) {
            if let shortest, prefixes[index].starts(with: prefixes[shortest]) {
                found[shortest] = true
                found[index] = true
            } else {
                shortest = index
            }
        }
        return found
    }

    private static func overlap(_ a: ByteView, _ b: ByteView) -> Bool {
        let count = min(a.count, b.count)
        return a.slice(0, count).equals(b.slice(0, count))
    }

    private func clientCaching() {
        guard let tracking = connection.tracking else {
            return replyError(
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
        }
        if arguments[2].equalsIgnoringCase("yes") {
            if !tracking.options.contains(.optIn) {
                return replyError("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
            }
        } else if arguments[2].equalsIgnoringCase("no") {
            if !tracking.options.contains(.optOut) {
                return replyError("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
            }
        } else {
            return replyError("ERR syntax error")
        }
        tracking.caching = .next
        connection.writer.ok()
    }

    private func clientTrackingInfo() {
        let tracking = connection.tracking
        let options = tracking?.options ?? []
        let hasCachingOverride = tracking.map { $0.caching != .none } ?? false
        var flags: [StaticString] = [tracking == nil ? "off" : "on"]
        if options.contains(.broadcasts) { flags.append("bcast") }
        if options.contains(.optIn) { flags += hasCachingOverride ? ["optin", "caching-yes"] : ["optin"] }
        if options.contains(.optOut) { flags += hasCachingOverride ? ["optout", "caching-no"] : ["optout"] }
        if options.contains(.noLoop) { flags.append("noloop") }
        if tracking?.isBroken == true { flags.append("broken_redirect") }
        let writer = connection.writer
        writer.map(3)
        writer.bulk("flags")
        writer.set(flags.count)
        for flag in flags { writer.bulk(flag) }
        writer.bulk("redirect")
        writer.integer(connection.trackingRedirection)
        writer.bulk("prefixes")
        writer.array(tracking?.prefixes.count ?? 0)
        for prefix in tracking?.prefixes ?? [] { prefix.withView { writer.bulk($0) } }
    }
}
