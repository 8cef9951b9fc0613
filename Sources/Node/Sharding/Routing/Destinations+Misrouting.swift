import Base
import Database
import RESP

// A rare branch. After a move, only the few requests that meet an outdated slot map are bounced. This bounces many more kinds.
extension Destinations {
    /// The destination that an outdated slot map might give, if the simulator asks for one; otherwise `destination`.
    func misrouted(_ destination: Destination, of request: Request, from connection: ClientConnection) -> Destination {
        // Tracking relies on the change of the map that follows a real bounce, and watches stay in the shard that has them.
        guard case .shard(let owner) = destination, hasMovedSlots, request.isNew,
            connection.tracking == nil, connection.listener != .cluster, request.watched.isEmpty,
            takesRareBranch("routedToWrongShard"), isRoutedByKeys(request)
        else { return destination }
        return ownersAfterMove.first { $0 != owner }.map(Destination.shard) ?? destination
    }

    /// A shard bounces a command only for its keys.
    private func isRoutedByKeys(_ request: Request) -> Bool {
        let (all, one): (Arguments, Arguments) = (request.arguments, Arguments())
        let ranges: [Range<Int>] = request.isBlock ? TransactionItem.Reader(all)?.ranges ?? [] : [0..<all.count]
        return !ranges.isEmpty
            && ranges.allSatisfy { range in
                one.take(all.views, from: range.lowerBound, count: range.count)
                guard let outer = table.command(for: one.views)?.takeUnretainedValue(),
                    let (command, arguments) = unwrapped(outer, one)
                else { return false }
                return command.placement == .firstKey || command.placement == .keys && !command.routingKeys(in: arguments).isEmpty
            }
    }
}
