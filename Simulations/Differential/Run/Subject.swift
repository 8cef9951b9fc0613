/// Why a subject cannot continue.
package struct SubjectError: Error, Equatable, Sendable {
    /// A one-line message for the user.
    package var text: String
    package init(_ text: String) { self.text = text }
}

/// A server under test: anything that answers Redis commands.
package protocol Subject: AnyObject {
    /// Drops all data, sets the parameters and the protocol's version, and selects database 0.
    func begin(_ sequence: CommandSequence) throws(SubjectError)
    /// Executes commands in order and returns their raw replies.
    func run(_ steps: [Step]) throws(SubjectError) -> [[UInt8]]
    /// Waits until TTLs of one millisecond have expired.
    func pause() throws(SubjectError)
}
