/// The bounds of definitions, documents and queries (docs/guides/search.md). Those of definitions and documents decide the effect of
/// writes, so changing them needs a cluster version.
package enum SearchLimits {
    package static let fieldsMax: Int = 1024
    package static let prefixesMax: Int = 256
    package static let dimensionsMax: Int = 32768
    /// The values that an index takes from one key.
    package static let documentBytesMax: Int = 16 << 20
    /// The work of the JSON paths for one key.
    static let pathStepsMax: Int = 10_000_000

    package static let queryBytesMax: Int = 1 << 20
    /// Parentheses, negations and fields inside each other.
    package static let queryDepthMax: Int = 128
    package static let queryWordsMax: Int = 4096
    /// Conditions and tags, and each word once for each field in which it is looked for.
    package static let queryPartsMax: Int = 65536
    /// The values of a query's parameters, counted each time they are used.
    package static let parameterBytesMax: Int = 8 << 20
    package static let argumentsMax: Int = 65536
    package static let queryVectorsMax: Int = 16
    /// The end of the page that LIMIT selects, and the k of KNN.
    package static let resultsMax: Int = 1_000_000
    /// The work of one command in one shard.
    package static let stepsMax: Int = 100_000_000
    /// What a command spends on an index that is behind, unless it needs the index and can finish it.
    static let briefStepsMax: Int = 2_000_000
}

/// Counts the work of a command. A step is about the work of comparing one value.
package final class WorkMeter {
    package let stepsMax: Int
    package private(set) var steps: Int = 0

    package init(stepsMax: Int = SearchLimits.stepsMax) { self.stepsMax = stepsMax }

    var isExhausted: Bool { steps > stepsMax }

    func add(_ count: Int) { steps += count }

    func charge(_ count: Int) throws(SearchError) {
        steps += count
        if isExhausted { throw SearchError("the search exceeded the limit of \(stepsMax) steps of work in one shard") }
    }
}
