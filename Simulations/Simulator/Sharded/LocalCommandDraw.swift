import ReferenceModel

/// Commands without keys, at random places of a transaction. Only the client's node can execute CLIENT, wherever the rest runs. It
/// must do so exactly if the transaction commits, and put the replies in their places.
final class LocalCommandDraw {
    private let name: String
    /// Each place counts the calls that precede it in this list.
    private var calls: [(place: Int, words: Words, answer: Answer)] = []
    private var isCommitted: Bool = false

    init(_ draw: any Drawing, among count: Int) {
        name = draw.client.nextToken()
        calls.append((draw.number(0...count), ["CLIENT", "SETNAME", name], .ok))
        let later: Int = draw.number(calls[0].place...count) + 1
        if draw.oneIn(2) { calls.append((later, ["CLIENT", "GETNAME"], .text(name))) }
        if draw.oneIn(2) { calls.append((draw.number(0...count + calls.count), ["ECHO", "echo"], .text("echo"))) }
    }

    func insert(into commands: [Words]) -> [Words] { calls.reduce(into: commands) { $0.insert($1.words, at: $1.place) } }

    /// Returns the answers of the whole transaction, given those of its other commands.
    func commit(with answers: [Answer]) -> [Answer] {
        isCommitted = true
        return calls.reduce(into: answers) { $0.insert($1.answer, at: $1.place) }
    }

    /// Checks the CLIENT GETNAME that follows EXEC; nil if it was refused.
    func checkName(_ reply: Reply?) throws(Violation) {
        guard let reply, (reply == .text(name)) != isCommitted else { return }
        throw Violation(
            .transaction,
            "a transaction with CLIENT SETNAME \(name) has \(isCommitted ? "committed" : "failed"), but the name is \(reply)")
    }
}
