import Base

extension StateMachine {
    /// Lets a checker try the current item on the read path, before it is executed. A node never calls this.
    ///
    /// - Parameter logTime: the time that the state has meanwhile.
    package func withEntrySetAside<Value>(logTime: WallTime, _ body: () -> Value) -> Value {
        check(cursor.itemIsOpen && !isSuspended, "an entry is set aside only before an item")
        let (entry, entryTime): (OpenEntry?, WallTime) = (open, time)
        let (origin, random): (CommandOrigin, RandomGenerator) = (execution.origin, execution.random)
        open = nil
        time = logTime
        defer {
            open = entry
            time = entryTime
            execution.origin = origin
            execution.random = random
        }
        return body()
    }
}
