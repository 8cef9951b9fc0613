import Base
import ReferenceModel

/// Compares the replies on one connection with the reference model.
///
/// An operation that went through the log must be the one that the client sent, and must get the model's reply for its place in
/// the log. A read that bypassed the log must get the model's reply for some state that is no older than anything committed
/// when it was sent, and no newer than the connection's next write.
final class Conversation {
    struct Request {
        var words: Words
        /// The model's latest version when it was sent.
        var version: Int
    }

    let link: Link
    /// The state after the commands that have replies.
    private(set) var session: Session = Session()
    /// The commands without a reply.
    private(set) var requests: RingBuffer<Request> = RingBuffer()
    private let timeline: ModelTimeline
    /// The version that the last reply came from.
    private var answeredVersion: Int = 0

    init(_ link: Link, timeline: ModelTimeline) { (self.link, self.timeline) = (link, timeline) }

    func sent(_ words: Words) { requests.append(Request(words: words, version: timeline.latestVersion)) }

    /// The next command was refused, so it must have no effect.
    func takeRefusal() { if let request = requests.popFirst() { session.refuse(request.words) } }

    /// Checks the reply to the next command.
    func take(_ received: TypedReply) throws(Violation) {
        guard let request = requests.popFirst(), let client = link.clientID else {
            throw Violation(.reply, "connection \(link.number) gets a reply without a request: \(received.reply)")
        }
        switch session.route(request.words) {
        case .local(let answer): try compare(received, with: answer, request)
        case .store(let operation):
            let inbox: ModelTimeline.Inbox = timeline.inbox(of: client)
            guard case (.executed(operation, let answer), let version)? = inbox.outputs.first else {
                return try compareRead(received, operation, request, by: client, before: inbox.outputs.first)
            }
            inbox.outputs.removeFirst()
            answeredVersion = version
            if let answer { return try compare(received, with: answer, request) }
            guard case (.unblocked(let answer), let version)? = inbox.outputs.first else {
                throw mismatch(request, "gets \(received.reply), but it is still blocked in the model")
            }
            inbox.outputs.removeFirst()
            answeredVersion = version
            try compare(received, with: answer, request)
        }
    }

    private func compareRead(
        _ received: TypedReply, _ operation: StoreOperation, _ request: Request, by client: ClientID,
        before next: (output: Output, version: Int)?
    ) throws(Violation) {
        var answers: [Answer] = []
        let last: Int = next.map { $0.version - 1 } ?? timeline.latestVersion
        for version in stride(from: max(request.version, answeredVersion), through: last, by: 1) {
            guard let answer = timeline[version].read(operation, by: client, userID: session.userID) else { break }
            if received.matches(answer, usesRESP3: session.usesRESP3) {
                answeredVersion = version
                return
            }
            if answer != answers.last { answers.append(answer) }
        }
        if answers.isEmpty {
            let logged: String = next.map { "\($0.output)" } ?? "nothing"
            throw mismatch(request, "gets \(received.reply), but the log has \(logged) in the place of \(operation)")
        }
        throw mismatch(request, "gets \(received), but while it was in flight the model gave only \(answers)")
    }

    private func compare(_ received: TypedReply, with answer: Answer, _ request: Request) throws(Violation) {
        if received.matches(answer, usesRESP3: session.usesRESP3) { return }
        throw mismatch(request, "gets \(received), but the model gives \(answer)")
    }

    private func mismatch(_ request: Request, _ text: String) -> Violation {
        Violation(
            .model,
            "\(request.words.map { abbreviated(Array($0.utf8)) }.joined(separator: " ")) on connection \(link.number) \(text)")
    }
}
