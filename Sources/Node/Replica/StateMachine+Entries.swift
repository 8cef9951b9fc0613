import Base
import Consensus
import Database
import RESP

extension StateMachine {
    /// Looks for orders to a script that awaits one, in those of the committed entries that it has not seen; false where there are no such.
    @discardableResult package func hearOrders(among entries: some Sequence<Entry>) -> Bool {
        if !awaitsOrder { return false }
        let before = ordersHeardThrough
        for entry in entries where entry.index > before {
            check(entry.index == ordersHeardThrough.next, "no order is passed over")
            if entry.kind == .command { entry.payload.withView { hearOrders(in: $0) } }
            ordersHeardThrough = entry.index
        }
        return ordersHeardThrough > before
    }

    /// Applies the last entries that there are, for a restoration. No more orders come to a script than those have.
    package func apply(_ entries: [Entry]) {
        let nobody = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)
        for (place, entry) in entries.enumerated() {
            if apply(entry, replies: nobody) { continue }
            hearOrders(among: entries[place...])
            if apply(entry, replies: nobody) { continue }
            dispenseWithOrders()
            let isOver = apply(entry, replies: nobody)
            check(isOver, "a script that nobody stops comes to its end")
        }
    }

    /// Applies a committed entry where nobody waits for replies: at a start, or in a check.
    ///
    /// - Parameter nobody: a writer that discards.
    /// - Returns: false where a script is suspended: the same entry is to be given again.
    @discardableResult package func apply(_ entry: Entry, replies nobody: ReplyWriter, marker: ApplyMarker? = nil) -> Bool {
        apply(entry, marker: marker, goingOn: { goOn(payload: $0) }) {
            execute(reply: nobody)
            return true
        }
    }

    /// The one loop that applies an entry, or goes on with it behind a suspended script.
    ///
    /// - Parameters:
    ///   - marker: notes the entry, in case the process dies in it.
    ///   - goingOn: lets the suspended item go on, with the entry's payload.
    ///   - carryOut: executes the current item; false to stop for good.
    /// - Returns: whether the entry is applied.
    @inline(__always)
    func apply(_ entry: Entry, marker: ApplyMarker?, goingOn: (ByteView) -> Void, carryOut: () -> Bool) -> Bool {
        guard entry.kind == .command else {
            applyEmpty(index: entry.index, term: entry.term)
            return true
        }
        // The same marker, if a process has died in this entry before.
        let suspect = marker?.enter(entry.index) == true ? marker : nil
        defer { marker?.leave() }
        return entry.payload.withView { payload in
            if isSuspended { goingOn(payload) } else { begin(payload: payload, index: entry.index, term: entry.term) }
            while !isSuspended && nextItem() {
                suspect?.noteCommand(of: self)
                if !carryOut() { return false }
            }
            if isSuspended { return false }
            suspect?.clearCommand()
            end()
            suspect?.clearSuspect()
            return true
        }
    }
}
