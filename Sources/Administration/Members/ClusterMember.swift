import Client
import RESP

/// A member of a cluster, as KV.MEMBER LIST tells of it.
package struct ClusterMember: Equatable, Sendable {
    /// What it is to the others.
    package enum State: String, Sendable {
        /// Its addition is not certain yet.
        case joining
        /// It gets the data, and has no vote.
        case learning
        case voting
        /// It came back with less than it had, and has no vote until it has its state back.
        case returning
        /// Its removal is not certain yet.
        case leaving
    }

    package var id: Int
    package var state: State
    /// Where the other nodes reach it; empty when nobody has said.
    package var peer: String
    /// Where it takes clients; nil where the node that was asked does not know.
    package var client: Address?
    /// What it runs; nil where the node that was asked does not know.
    package var release: String?
    /// The newest version of a cluster that its release knows.
    package var knows: Int?
    package var leads: Bool
    /// The node that was asked has a link with it.
    package var isLinked: Bool
    /// Entries that it has still to get; nil when the node that was asked does not lead.
    package var lacks: Int?

    /// Reads one element of the reply.
    ///
    /// - Throws: when it is something else.
    init(_ reply: Reply) throws(Failure) {
        let elements = reply.elements ?? []
        func value(_ name: String) -> Reply? {
            stride(from: 0, to: elements.count - 1, by: 2).first { elements[$0].text == name }.map { elements[$0 + 1] }
        }
        func number(_ name: String) -> Int? {
            if case .integer(let number)? = value(name) { Int(number) } else { nil }
        }
        guard let id = number("id"), let state = value("state")?.text.flatMap({ State(rawValue: $0) }),
            let peer = value("address")?.text, let leads = number("leads"), let linked = number("linked"),
            let lacks = number("lacks")
        else { throw Failure("unexpected reply to KV.MEMBER LIST; the server may run another kvd version") }
        self.id = id
        self.state = state
        self.peer = peer
        client = value("client")?.text.flatMap { Address(argument: $0) }
        release = value("release")?.text.flatMap { $0.isEmpty ? nil : $0 }
        knows = release == nil ? nil : number("knows")
        self.leads = leads == 1
        isLinked = linked == 1
        self.lacks = lacks < 0 ? nil : lacks
    }

    // MARK: text

    /// A table for people, one member a line.
    package static func table(_ members: [ClusterMember]) -> String {
        let header = ["NODE", "STATE", "PEER ADDRESS", "CLIENT ADDRESS", "RELEASE", "CONNECTED", "LAG"]
        let rows: [[String]] = members.map { member in
            let release = member.release.map { "\($0), cluster version up to \(member.knows ?? 1)" }
            return [
                "\(member.id)", member.state.rawValue + (member.leads ? ", leader" : ""), member.peer.isEmpty ? "-" : member.peer,
                member.client.map { "\($0)" } ?? "-", release ?? "-", member.isLinked ? "yes" : "no",
                member.lacks.map { "\($0)" } ?? "-",
            ]
        }
        return TextTable(header, rows).text
    }

    /// `{"members":[…]}` in one line, for programs.
    package static func json(_ members: [ClusterMember]) -> String {
        let list: [String] = members.map { member in
            var fields: [(String, String)] = [("id", "\(member.id)"), ("state", JSON.string(member.state.rawValue))]
            fields.append(("leads", "\(member.leads)"))
            fields.append(("peer", JSON.string(member.peer)))
            fields.append(("client", member.client.map { JSON.string("\($0)") } ?? "null"))
            fields.append(("release", member.release.map { JSON.string($0) } ?? "null"))
            fields.append(("knows", member.knows.map { "\($0)" } ?? "null"))
            fields.append(("linked", "\(member.isLinked)"))
            fields.append(("lacks", member.lacks.map { "\($0)" } ?? "null"))
            return JSON.object(fields)
        }
        return JSON.object([("members", "[" + list.joined(separator: ",") + "]")]) + "\n"
    }
}
