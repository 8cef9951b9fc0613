import Base
import RESP

/// One shard's answer to a command for all shards. It says all that merging needs, so the client's node need not know the index.
///
/// Its encoding travels between nodes, and so belongs to the cluster version.
package struct ShardPart: Equatable {
    enum Content: Equatable {
        /// The number is a hash of the index's name and definition.
        case statistics(UInt64, TextStatistics)
        case result(UInt64, SearchResult)
        case report(IndexReport)
        case names([[UInt8]])
    }

    let content: Content

    init(content: Content) { self.content = content }
    package init(_ report: IndexReport) { content = .report(report) }
    package init(names: [[UInt8]]) { content = .names(names) }

    /// Nil unless it answers FT.SEARCH.
    package var fingerprint: UInt64? { if case .result(let fingerprint, _) = content { fingerprint } else { nil } }

    /// Writes a complete answer as the client's reply.
    package func write(to reply: ReplyWriter) {
        switch content {
        case .statistics: unreachable("statistics are no reply")
        case .result(_, let result): result.write(to: reply)
        case .report(let report): report.write(to: reply)
        case .names(let names):
            reply.set(names.count)
            for name in names { reply.bulk(bytes: name) }
        }
    }
}

package enum MergedParts {
    case complete(ShardPart)
    /// The shards need this argument to rank their matches, or to read the content of the page.
    case askAgain([UInt8])
    /// The shards have used different definitions, because one was being changed.
    case mixed

    /// - Parameters:
    ///   - parts: in the order of the shards.
    ///   - asked: the argument that they were asked with. Each `askAgain` has more facts, so the rounds end.
    package init(_ parts: [ShardPart], asked: [UInt8] = []) {
        var facts: SharedFacts = SharedFacts(asked)
        var merged: ShardPart.Content? = parts.first?.content
        for part in parts.dropFirst() { merged = merged.flatMap { MergedParts.merge($0, part.content) } }
        switch merged {
        case nil: self = .mixed
        case .statistics where facts.statistics != nil: self = .mixed
        case .statistics(let fingerprint, let sums):
            facts.statistics = (fingerprint, sums)
            self = .askAgain(facts.encoded)
        case .result(let fingerprint, let all):
            var result: SearchResult = all
            result.cutPage()
            if !result.page.hasContent || result.rows.allSatisfy({ $0.content != nil }) {
                self = .complete(ShardPart(content: .result(fingerprint, result)))
            } else if facts.loading == .all {
                self = .mixed
            } else {
                facts.loadMore(of: all)
                self = .askAgain(facts.encoded)
            }
        case let content?: self = .complete(ShardPart(content: content))
        }
    }

    private static func merge(_ first: ShardPart.Content, _ second: ShardPart.Content) -> ShardPart.Content? {
        switch (first, second) {
        case (.statistics(let fingerprint, var sums), .statistics(let other, let more)) where fingerprint == other:
            sums.documentCount += more.documentCount
            sums.wordCount += more.wordCount
            sums.matchCounts = zip(sums.matchCounts, more.matchCounts).map { $0 + $1 }
            return .statistics(fingerprint, sums)
        case (.result(let fingerprint, var result), .result(let other, let more)) where fingerprint == other:
            result.total += more.total
            result.rows += more.rows
            return .result(fingerprint, result)
        case (.report(var report), .report(let more)) where report.name == more.name && report.definition == more.definition:
            report.add(more)
            return .report(report)
        // Changes reach the first shard first.
        case (.names, .names): return first
        default: return nil
        }
    }
}

// MARK: encoding

extension ShardPart {
    package var encoded: [UInt8] {
        ByteBuffer.bytes { output in
            func append(counts: [Int]) {
                output.append(count: counts.count)
                for count in counts { output.append(count: count) }
            }
            switch content {
            case .statistics(let fingerprint, let statistics):
                output.append(byte: 1)
                output.append(integer: fingerprint)
                append(counts: [statistics.documentCount, statistics.wordCount] + statistics.matchCounts)
            case .result(let fingerprint, let result):
                let page: Page = result.page
                output.append(byte: 2)
                output.append(integer: fingerprint)
                let flags: [Int] = [page.isDescending, page.hasContent, page.hasScores, page.hasSortKeys, page.isSorted].map {
                    $0 ? 1 : 0
                }
                append(counts: [page.offset, page.count, result.total, result.nearestCount.map { $0 + 1 } ?? 0] + flags)
                output.append(count: result.rows.count)
                for row in result.rows { row.append(to: output) }
            case .report(let report):
                output.append(byte: 3)
                output.append(word: report.name)
                output.append(word: report.definition)
                output.append(double: report.progress)
                append(counts: [
                    report.counts.valid, report.counts.invalid, report.isComplete ? 1 : 0, report.memoryBytes,
                    report.oversizedShards,
                ])
                for words in [report.aliases, report.failure] {
                    output.append(words: words)
                }
            case .names(let names):
                output.append(byte: 4)
                output.append(words: names)
            }
        }
    }

    /// Nil if the bytes are malformed.
    package init?(_ bytes: ByteView) {
        var reader: ByteReader = ByteReader(bytes)
        guard let content = ShardPart.content(&reader), reader.remaining == 0 else { return nil }
        self.content = content
    }

    private static func content(_ reader: inout ByteReader) -> Content? {
        switch reader.integer(UInt8.self) {
        case 1:
            guard let fingerprint = reader.integer(UInt64.self), let counts = reader.list({ $0.count() }), counts.count >= 2
            else {
                return nil
            }
            return .statistics(
                fingerprint, TextStatistics(documentCount: counts[0], wordCount: counts[1], matchCounts: Array(counts[2...])))
        case 2:
            guard let fingerprint = reader.integer(UInt64.self), let counts = reader.list({ $0.count() }), counts.count == 9,
                let rows = reader.list({ Row(&$0) })
            else { return nil }
            let page: Page = Page(
                offset: counts[0], count: counts[1], isDescending: counts[4] == 1, hasContent: counts[5] == 1,
                hasScores: counts[6] == 1, hasSortKeys: counts[7] == 1, isSorted: counts[8] == 1)
            return .result(
                fingerprint,
                SearchResult(page: page, nearestCount: counts[3] == 0 ? nil : counts[3] - 1, total: counts[2], rows: rows))
        case 3:
            guard let name = reader.word(), let definition = reader.word(), let progress = reader.double(),
                let counts = reader.list({ $0.count() }), counts.count == 5, let aliases = reader.words(),
                let failure = reader.words()
            else { return nil }
            return .report(
                IndexReport(
                    name: name.array, definition: definition.array, counts: DocumentCounts(valid: counts[0], invalid: counts[1]),
                    isComplete: counts[2] == 1, progress: progress, memoryBytes: counts[3], oversizedShards: counts[4],
                    aliases: aliases, failure: failure))
        case 4: return reader.words().map { .names($0) }
        default: return nil
        }
    }
}

extension Row {
    fileprivate func append(to output: ByteBuffer) {
        output.append(word: key)
        output.append(double: score)
        output.append(double: distance)
        switch sortValue {
        case .missing: output.append(byte: 0)
        case .number(let number):
            output.append(byte: 1)
            output.append(double: number)
        case .text(let text):
            output.append(byte: 2)
            output.append(word: text)
        }
        output.append(byte: content == nil ? 0 : 1)
        output.append(count: content?.count ?? 0)
        for value in content ?? [] {
            output.append(word: value.name)
            output.append(byte: value.text == nil ? 0 : 1)
            output.append(word: value.text ?? [])
        }
    }

    fileprivate init?(_ reader: inout ByteReader) {
        guard let key = reader.word(), let score = reader.double(), let distance = reader.double() else { return nil }
        let sortValue: SortValue? =
            switch reader.integer(UInt8.self) {
            case 0: .missing
            case 1: reader.double().map { .number($0) }
            case 2: reader.word().map { .text($0.array) }
            default: nil
            }
        let isRead: Bool = reader.integer(UInt8.self) == 1
        let content: [Value]? = reader.list { reader in
            guard let name = reader.word(), let hasText = reader.integer(UInt8.self), let text = reader.word() else {
                return nil
            }
            return Value(name: name.array, text: hasText == 0 ? nil : text.array)
        }
        guard let sortValue, let content else { return nil }
        self.init(key: key.array, score: score, distances: [distance], sortValue: sortValue, content: isRead ? content : nil)
    }
}
