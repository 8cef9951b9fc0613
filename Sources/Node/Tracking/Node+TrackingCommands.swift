import Base
import Database
import RESP

/// CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.
extension Node {
    /// What CLIENT TRACKING asks for.
    private struct TrackingRequest {
        var options: ClientTracking.Options = []
        var redirection: UInt64 = 0
        var prefixes: [ByteView] = []
    }

    func clientTracking(_ connection: ClientConnection) {
        guard let request = trackingRequest(connection) else { return }
        if arguments[2].equalsIgnoringCase("off") {
            stopTracking(connection)
        } else if !arguments[2].equalsIgnoringCase("on") {
            return replyError(connection, "ERR syntax error")
        } else {
            if let objection = objection(to: request, connection.tracking) { return replyError(connection, objection) }
            track(connection, request)
        }
        connection.writer.ok()
    }

    /// The words behind ON or OFF; nil after the error was replied.
    private func trackingRequest(_ connection: ClientConnection) -> TrackingRequest? {
        var request = TrackingRequest()
        var index = 3
        while index < arguments.count {
            let word = arguments[index]
            let hasValue = index + 1 < arguments.count
            if word.equalsIgnoringCase("redirect"), hasValue {
                index += 1
                if request.redirection != 0 {
                    replyError(connection, "ERR A client can only redirect to a single other client")
                    return nil
                }
                guard let number = parseInteger(arguments[index]) else {
                    replyError(connection, "ERR value is not an integer or out of range")
                    return nil
                }
                guard let number = UInt64(exactly: number), let target = clients[number], !target.isClosing else {
                    replyError(connection, "ERR The client ID you want redirect to does not exist")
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
            } else {
                replyError(connection, "ERR syntax error")
                return nil
            }
            index += 1
        }
        return request
    }

    /// What speaks against a request, of itself or beside what is on already.
    private func objection(to request: TrackingRequest, _ present: ClientTracking?) -> String? {
        let options = request.options
        let broadcasts = options.contains(.broadcasts)
        if !broadcasts && !request.prefixes.isEmpty { return "ERR PREFIX option requires BCAST mode to be enabled" }
        if let present, present.options.contains(.broadcasts) != broadcasts {
            return "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it "
                + "with a different mode."
        }
        if broadcasts && !options.isDisjoint(with: [.optIn, .optOut]) {
            return "ERR OPTIN and OPTOUT are not compatible with BCAST"
        }
        if options.isSuperset(of: [.optIn, .optOut]) { return "ERR You can't specify both OPTIN mode and OPTOUT mode" }
        if let present = present?.options,
            options.contains(.optIn) && present.contains(.optOut) || options.contains(.optOut) && present.contains(.optIn)
        {
            return "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it "
                + "with a different mode."
        }
        return broadcasts ? objection(to: request.prefixes, beside: present?.prefixes ?? []) : nil
    }

    /// Prefixes of one client must not be about the same keys: it would be told twice.
    private func objection(to prefixes: [ByteView], beside present: [[UInt8]]) -> String? {
        let count = prefixes.count + caches.prefixes.all.count
        if count > options.limits.trackedPrefixesMax {
            return
                "ERR the clients of this node would have \(count) prefixes, over the limit of \(options.limits.trackedPrefixesMax)"
        }
        let overlapping = Node.overlapping(prefixes.map(\.array) + present)
        for (index, prefix) in prefixes.enumerated() where overlapping[index] {
            for other in present where other.withView({ Node.overlap($0, prefix) }) {
                return
                    "ERR Prefix '\(prefix.text)' overlaps with an existing prefix '\(String(decoding: other, as: UTF8.self))'. "
                    + "Prefixes for a single client must not overlap."
            }
            for other in prefixes[(index + 1)...] where Node.overlap(prefix, other) {
                return "ERR Prefix '\(prefix.text)' overlaps with another provided prefix '\(other.text)'. "
                    + "Prefixes for a single client must not overlap."
            }
        }
        return nil
    }

    /// Which prefixes overlap with another one. In sorted order a prefix is directly followed by all that begin with it.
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

    private func track(_ connection: ClientConnection, _ request: TrackingRequest) {
        let tracking = connection.tracking ?? ClientTracking()
        if connection.tracking == nil {
            connection.tracking = tracking
            if caches.clientCount == 0 { caches.keys = TrackingTable(seed: random.next()) }
            caches.clientCount += 1
            group.machine.tellsOfChanges = true
        }
        tracking.options = request.options
        tracking.redirection = request.redirection
        tracking.isBroken = false
        if !request.options.contains(.broadcasts) { return }
        // Without a prefix all keys are meant, those that have been given stay.
        let prefixes = request.prefixes.isEmpty ? [[]] : request.prefixes.map(\.array)
        for prefix in prefixes where !caches.prefixes.has(prefix, connection.id.rawValue) {
            tracking.prefixes.append(prefix)
            caches.prefixes.add(prefix, connection.id.rawValue)
        }
        tracking.prefixes = tracking.prefixes.ordered { $0.lexicographicallyPrecedes($1) }
    }

    /// Ends tracking for a connection that is closed, or wants it no more. What it has read stays in the table until it changes.
    func stopTracking(_ connection: ClientConnection) {
        guard let tracking = connection.tracking else { return }
        caches.prefixes.remove(connection.id.rawValue, tracking.prefixes)
        connection.tracking = nil
        caches.clientCount -= 1
        if caches.clientCount > 0 { return }
        caches.keys.removeAll()
        group.machine.tellsOfChanges = false
    }

    func clientCaching(_ connection: ClientConnection) {
        guard let tracking = connection.tracking else {
            return replyError(
                connection,
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled")
        }
        if arguments[2].equalsIgnoringCase("yes") {
            if !tracking.options.contains(.optIn) {
                return replyError(
                    connection, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
            }
        } else if arguments[2].equalsIgnoringCase("no") {
            if !tracking.options.contains(.optOut) {
                return replyError(
                    connection, "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
            }
        } else {
            return replyError(connection, "ERR syntax error")
        }
        tracking.caching = .next
        connection.writer.ok()
    }

    /// The connection that is told instead: 0 for none, -1 where nothing is tracked.
    func redirection(of connection: ClientConnection) -> Int64 { connection.tracking.map { Int64($0.redirection) } ?? -1 }

    func clientTrackingInfo(_ connection: ClientConnection) {
        let tracking = connection.tracking
        let options = tracking?.options ?? []
        let isGiven = tracking.map { $0.caching != .none } ?? false
        var flags: [StaticString] = [tracking == nil ? "off" : "on"]
        if options.contains(.broadcasts) { flags.append("bcast") }
        if options.contains(.optIn) { flags += isGiven ? ["optin", "caching-yes"] : ["optin"] }
        if options.contains(.optOut) { flags += isGiven ? ["optout", "caching-no"] : ["optout"] }
        if options.contains(.noLoop) { flags.append("noloop") }
        if tracking?.isBroken == true { flags.append("broken_redirect") }
        let writer = connection.writer
        writer.map(3)
        writer.bulk("flags")
        writer.set(flags.count)
        for flag in flags { writer.bulk(flag) }
        writer.bulk("redirect")
        writer.integer(redirection(of: connection))
        writer.bulk("prefixes")
        writer.array(tracking?.prefixes.count ?? 0)
        for prefix in tracking?.prefixes ?? [] { prefix.withView { writer.bulk($0) } }
    }
}
