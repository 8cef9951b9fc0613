import Base

extension StateMachine {
    /// What a state that was written and read back is.
    package struct ReadBack {
        package var machine: StateMachine
        /// The forms that were written, and met again.
        package var forms: StoredForms
    }

    /// Why it is not what was written.
    package struct ReadBackError: Error {
        /// One line.
        package var text: String
    }

    /// Writes the state as state files have it, reads that back, and compares what has come of it: the state, and how its values lie.
    ///
    /// For tests and the drivers that generate commands: it takes as long as the state is large.
    ///
    /// - Parameter budgetBytes: of a step of the record.
    package func readBack(budgetBytes: Int = 1 << 20) throws(ReadBackError) -> ReadBack {
        guard let record = beginRecord() else { throw ReadBackError(text: "too many records are open") }
        let bytes = ByteBuffer()
        while !record.encode(into: bytes, budgetBytes: budgetBytes) {}
        let written = FormSurvey(self)
        let machine: StateMachine
        do throws(StateFormatError) {
            let loader = StateLoader(table: table.all)
            try loader.load(bytes.view)
            machine = try loader.finish()
        } catch {
            throw ReadBackError(text: "what was written can't be read: \(error)")
        }
        if machine.digest() != digest() { throw ReadBackError(text: "another state was read than was written") }
        let read = FormSurvey(machine)
        if read.layout != written.layout { throw ReadBackError(text: "a value has another form than was written") }
        return ReadBack(machine: machine, forms: read.forms)
    }
}
