import Base
import ReferenceModel

/// A source of commands for the composed workload.
protocol Feature: AnyObject {
    /// Its name for `kvsim --without`.
    static var name: String { get }

    init(_ world: World)

    /// A command that may also be nested in a transaction, a script or KV.ONCE; nil if the feature has none at the moment.
    func drawCommand(_ draw: Draw) -> Words?

    /// Commands that the client sends in a row. By default, one of `drawCommand`.
    func drawStep(_ draw: Draw) -> [Words]

    /// A step that must be sent now to hit a short-lived state. It becomes the client's whole batch.
    func drawUrgentStep(_ draw: Draw) -> [Words]?

    /// Called for each reply that has passed the comparison with the model, whichever feature drew the command.
    func noteReply(_ reply: Reply, to words: Words, _ client: Client)
}

extension Feature {
    func drawUrgentStep(_ draw: Draw) -> [Words]? { nil }

    func noteReply(_ reply: Reply, to words: Words, _ client: Client) {}

    func drawCommand(_ draw: Draw) -> Words? { nil }

    func drawStep(_ draw: Draw) -> [Words] { drawCommand(draw).map { [$0] } ?? [] }
}

/// A client's random numbers, and the state that its commands are aimed at.
protocol Drawing {
    var client: Client { get }
    var model: Model { get }
    var database: Int { get }
}

extension Drawing {
    func number(_ bounds: ClosedRange<Int>) -> Int { bounds.lowerBound + client.random.index(below: bounds.count) }

    func oneIn(_ count: UInt64) -> Bool { client.random.chance(1, in: count) }

    func choice<Element>(_ choices: [Element]) -> Element { client.random.choice(of: choices) }
}

/// What a feature needs to draw commands for one client.
struct Draw: Drawing {
    let client: Client
    let conversation: Conversation
    /// The latest state, so that commands can be aimed at what exists.
    let model: Model
    /// The run's features, each repeated by its weight.
    private(set) var features: [any Feature]
    /// The client is woken by an entry that has just been committed, and sends only an urgent step.
    var isReaction: Bool = false

    var database: Int { conversation.session.database }

    /// For a feature that nests commands but can't be nested in itself.
    func without(_ feature: any Feature) -> Draw {
        var copy: Draw = self
        copy.features.removeAll { $0 === feature }
        return copy
    }

    /// A command of any feature, to be nested in another.
    func anyCommand() -> Words {
        while true { if let words = choice(features).drawCommand(self) { return words } }
    }
}
