import Client
import Database
import RESP

extension SlotSet {
    /// The slots in one element of the reply to KV.SHARDS. A release that can't move slots reports only one range.
    package init?(ofShard element: Reply) {
        let range: String = "\(element.number(named: "first-slot") ?? -1)-\(element.number(named: "last-slot") ?? -1)"
        self.init(text: element.value(named: "slots")?.text ?? range)
    }
}
