import Base

/// What the earlier rounds of a search have found in all shards. Its encoding belongs to the cluster version, like `ShardPart`'s.
///
///     varint length, `ShardPart` with statistics or nothing | varint `Loading` | varint count | keys (varint length, bytes)
struct SharedFacts {
    /// For which of its rows a shard reads the content, if the page is deep.
    enum Loading: Int { case none, keys, all }

    /// A page is deep beyond this offset. That many rows around it are read too, because writes may shift it between the rounds.
    static let spareRows: Int = 128

    var statistics: (fingerprint: UInt64, sums: TextStatistics)?
    var loading: Loading = .none
    var keys: [[UInt8]] = []

    /// Malformed bytes give no facts.
    init(_ encoded: [UInt8]) {
        encoded.withView { bytes in
            var reader: ByteReader = ByteReader(bytes)
            guard let part = reader.word(), let loading = reader.count().flatMap(Loading.init),
                let keys = reader.words()
            else { return }
            if case .statistics(let fingerprint, let sums)? = ShardPart(part)?.content { statistics = (fingerprint, sums) }
            (self.loading, self.keys) = (loading, keys)
        }
    }

    var encoded: [UInt8] {
        ByteBuffer.bytes { output in
            output.append(word: statistics.map { ShardPart(content: .statistics($0, $1)).encoded } ?? [])
            output.append(count: loading.rawValue)
            output.append(words: keys)
        }
    }

    /// Asks for the content of the page's rows, and after that for all.
    ///
    /// - Parameter result: that of all shards, before its page is cut.
    mutating func loadMore(of result: SearchResult) {
        var wider: SearchResult = result
        wider.page.offset = max(0, result.page.offset - SharedFacts.spareRows)
        wider.page.count += 2 * SharedFacts.spareRows
        wider.cutPage()
        // They are one argument of a read, which is not sent in fragments.
        let fits: Bool = loading == .none && wider.rows.reduce(0) { $0 + 2 + $1.key.count } <= 1 << 20
        (loading, keys) = fits ? (.keys, wider.rows.map(\.key)) : (.all, [])
    }
}
