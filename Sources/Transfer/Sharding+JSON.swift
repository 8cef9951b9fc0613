import Client
import Database

extension ShardID: JSONInteger {}
extension SlotSet: JSONString {}
