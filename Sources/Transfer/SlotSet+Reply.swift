import Client
import Database
import RESP

extension SlotSet {
    /// The slots in one element of the reply to KV.SHARDS.
    package init?(ofShard element: Reply) {
        guard let text = element.value(named: "slots")?.text else { return nil }
        self.init(text: text)
    }
}
