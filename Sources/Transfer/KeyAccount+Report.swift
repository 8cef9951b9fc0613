import Client
import Database

extension KeyAccount {
    /// One line, without its end.
    package var text: String {
        let reasons: [String] = leftOut.map { "\(grouped(Double($0.count))) \($0.reason.text)" }
        return "keys: \(grouped(Double(read))) read, \(grouped(Double(written))) written, "
            + (reasons.isEmpty ? "none left out" : "left out: " + reasons.joined(separator: ", "))
    }

    /// The account's part of a JSON report.
    package var fields: Fields {
        let reasons: Fields = Fields(leftOut.map { ($0.reason.rawValue, $0.count) })
        return ["keyAccount": ["read": read, "written": written, "leftOut": reasons] as Fields]
    }

    /// - Parameter advice: what a mismatch means for the operator.
    package func requireBalance(_ advice: String) throws(Failure) {
        if unaccounted == 0 { return }
        let problem: String = unaccounted > 0 ? "unaccounted for" : "more than kvctl has read"
        throw Failure("\(counted(abs(unaccounted), "key")) \(problem) (\(text)). \(advice)")
    }
}

extension KeyAccount.Reason {
    fileprivate var text: String {
        switch self {
        case .otherDatabase: "in other databases"
        case .otherShard: "owned by other shards"
        case .unfinishedMove: "copied by an unfinished move"
        case .excluded: "excluded"
        case .expired: "expired"
        case .deleted: "deleted or expired meanwhile"
        case .existing: "already in the target"
        case .empty: "empty"
        case .unsupported: "unsupported"
        case .refused: "refused by the target"
        }
    }
}
