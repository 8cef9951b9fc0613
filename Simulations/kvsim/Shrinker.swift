import Base
import Harness
import Simulator

/// Shrinks a failing run while it still fails in the same way: it shortens the run and removes nodes, kinds of clients, kinds of
/// faults and individual faults.
struct Shrinker {
    /// Any removal changes the sequence of events, so each smaller run is tried with several variants.
    private static let variants: UInt64 = 12

    private var request: Request
    private let signature: String

    /// Prints the smallest failing run found and its timeline. Returns the seed's exit code.
    static func explain(_ request: Request) -> Int32 {
        let first = Trial(request: request).run()
        guard let signature = first.signature else { return fail("seed \(request.first) passes all checks", 0) }
        tell(first.report.prefix(2).joined(separator: "\n") + "\n")
        var shrinker = Shrinker(request: request, signature: signature)
        shrinker.shrink()
        let last = Trial(request: shrinker.request, isTraced: true).run()
        let left = Omission.all.filter { $0.isIn(shrinker.options) }.map(\.name)
        tell("\nsmallest: kvsim \(request.first)\(shrinker.request.shape)\n")
        tell(
            "remaining features: \(left.isEmpty ? "one client" : left.joined(separator: ", ")); \(last.timeline.faults) faults injected\n\n"
        )
        tell((last.timeline.lines + [""] + last.report.prefix(2)).joined(separator: "\n") + "\n")
        return 1
    }

    private var options: RunOptions { request.options(seed: request.first) }

    private mutating func shrink() {
        shorten()
        for nodes in [1, 3] where nodes < options.nodeCount && request.cut == nil { attempt { $0.nodes = nodes } }
        omit(Omission.all.filter { $0.isIn(options) }.map(\.name)[...])
        shorten()
        dropLastFaults()
    }

    /// Drops the last faults by binary search. Dropping those after the cause does not change anything before it.
    private mutating func dropLastFaults() {
        var most = Trial(request: request, isTraced: true).run().timeline.faults
        var least = 0
        while least < most {
            let middle = (least + most) / 2
            if attempt({ $0.faultsMax = middle }) { most = middle } else { least = middle + 1 }
        }
    }

    private mutating func shorten() {
        while case let half = options.duration.rawValue / 2_000_000, half >= 50, attempt({ $0.duration = .milliseconds(half) }) {}
    }

    /// Tries to remove all of them at once, then each half recursively.
    private mutating func omit(_ names: ArraySlice<String>) {
        if names.isEmpty || attempt({ $0.without += names }) || names.count == 1 { return }
        omit(names.prefix(names.count / 2))
        omit(names.dropFirst(names.count / 2))
    }

    @discardableResult
    private mutating func attempt(_ change: (inout Request) -> Void) -> Bool {
        var smaller = request
        change(&smaller)
        // The fork step is meaningless in a run that already differs before it.
        if smaller.faultsMax == request.faultsMax { smaller.fork = 0 }
        let outcome = Trial(request: smaller, variants: Shrinker.variants).run()
        guard outcome.signature == signature, let failure = outcome.failure else { return false }
        request = smaller
        request.variant = failure.variant
        return true
    }
}
