import Base
import ReferenceModel

/// A pipeline that is being drawn. It leaves out the steps whose replies could not be checked.
struct Batch {
    private(set) var commands: [Words] = []
    /// The session after these commands, if none is refused.
    private var session: Session
    private var operations: [StoreOperation.Content] = []

    /// Whether its next command may run as another user than `default`.
    private var mayBeRestricted: Bool

    /// Whether the connection may use RESP2 and may have subscriptions. Together, they forbid most commands.
    private var mayUseRESP2: Bool
    private var mayBeSubscribed: Bool
    private let beginsInSubscriberMode: Bool

    init(after session: Session) {
        (self.session, mayBeRestricted) = (session, session.userID != 0)
        (mayUseRESP2, mayBeSubscribed, beginsInSubscriberMode) = (
            !session.usesRESP3, !session.topics.isEmpty, session.isInSubscriberMode
        )
    }

    /// Whether it is a data command that never blocks.
    static func isPlain(_ words: Words) -> Bool {
        DataCommand.named(words[0]) != nil && !words[0].hasPrefix("B") && !words.contains("BLOCK")
    }

    /// Whether it is another command that gets exactly one reply and never waits for data.
    static func isSimple(_ words: Words) -> Bool { ["MULTI", "EXEC", "PING", "ECHO", "SELECT", "WAIT"].contains(words[0]) }

    /// How long the commands may block in all; nil if there is no limit.
    static func longestWait(of commands: [Words]) -> Nanoseconds? {
        let timeouts: [Int] = commands.compactMap { words in
            if words[0].hasPrefix("WAIT") { return Int(words[words.count - 1]) }
            return Wait(words[0] == "KV.ONCE" ? Array(words.dropFirst(2)) : words)?.timeout
        }
        // A negative timeout is refused at once.
        return timeouts.contains(0) ? nil : .milliseconds(UInt64(timeouts.filter { $0 > 0 }.reduce(0, +)))
    }

    mutating func add(_ step: [Words]) {
        var next: Batch = self
        for words in step {
            if next.mayUseRESP2 && next.mayBeSubscribed && !beginsInSubscriberMode { return }
            if words.starts(with: ["HELLO", "2"]) { next.mayUseRESP2 = true }
            if SubscriptionCommand(words)?.subscribes == true { next.mayBeSubscribed = true }
            if Conversation.credentials(in: words) != nil { next.mayBeRestricted = true }
            if next.mayBeRestricted && (next.mayBeSubscribed || next.session.tracking != nil) { return }
            if next.mayBeRestricted && !CommandNeeds.areKnown(words) { return }
            guard case .store(let operation) = next.session.route(words) else { continue }
            // After RESET, the client has left the model's databases.
            if !Model.databases.contains(operation.database) { return }
            // If only one of two equal operations reached the log, the log would not tell which.
            if operations.contains(operation.content) { return }
            next.operations.append(operation.content)
        }
        next.commands += step
        self = next
    }

    /// Sends a command: usually as an array, sometimes inline.
    static func send(_ words: Words, from client: Client, to buffer: ByteBuffer) {
        if words.starts(with: ["ACL", "LOAD"]) {
            client.link?.usersToLoad = words[2]
            return client.send(["ACL", "LOAD"], .composed, to: buffer)
        } else if words == Session.protocolError {
            buffer.append(text: client.random.choice(of: ["*1\r\n$x\r\n", "*x\r\n", "*1\r\n:1\r\n", "GET \"open\r\n"]))
        } else if client.random.chance(1, in: 16), words.allSatisfy(isFitForInline) {
            let quote: String = client.random.choice(of: ["", "\"", "'"])
            buffer.append(text: words.map { quote + $0 + quote }.joined(separator: " "))
            buffer.append(text: client.random.choice(of: ["\r\n", "\n", "\r\n\r\n"]))
        } else {
            return client.send(words, .composed, to: buffer)
        }
        client.waiting.append(.composed)
    }

    private static func isFitForInline(_ word: String) -> Bool {
        (1...100).contains(word.utf8.count) && word.utf8.allSatisfy { (0x21...0x7E).contains($0) && !"\"'\\".utf8.contains($0) }
    }
}
