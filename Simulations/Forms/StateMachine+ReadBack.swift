import Base
import Database

extension StateMachine {
    /// The result of serializing a state and loading it again.
    package struct ReadBack {
        package var machine: StateMachine
        /// The encodings found in the loaded state.
        package var forms: StoredForms
    }

    /// Why the loaded state differs from the original.
    package struct ReadBackError: Error {
        /// A one-line description.
        package var text: String
    }

    /// Serializes the state in the state file format, loads it again, and compares content and value layout.
    ///
    /// For tests and command generators. It takes time proportional to the state's size.
    ///
    /// - Parameter budgetBytes: the size of each encoding step.
    package func readBack(budgetBytes: Int = 1 << 20) throws(ReadBackError) -> ReadBack {
        guard let view = openView() else { throw ReadBackError(text: "too many point-in-time views are open") }
        let bytes = ByteBuffer()
        while !view.encode(into: bytes, budgetBytes: budgetBytes) {}
        let written = FormSurvey(self)
        let machine: StateMachine
        do throws(StateFormatError) {
            let loader = StateLoader(table: internals.table.all)
            try loader.load(bytes.view)
            machine = try loader.finish()
        } catch {
            throw ReadBackError(text: "the encoded state can't be loaded: \(error)")
        }
        if machine.digest() != digest() { throw ReadBackError(text: "the loaded state differs from the encoded one") }
        let read = FormSurvey(machine)
        if read.layout != written.layout {
            throw ReadBackError(text: "a loaded value has a different encoding than the original")
        }
        return ReadBack(machine: machine, forms: read.forms)
    }
}
