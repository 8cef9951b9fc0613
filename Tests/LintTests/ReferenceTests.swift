import Foundation
import Testing

@testable import TestSupport

/// References in docs and comments must resolve: linked files and headings, and names of source files.
@Suite struct ReferenceTests {
    /// All pages, by their paths from the root.
    private static func pages() throws -> [String: String] {
        var pages = ["README.md": try String(contentsOf: Tree.root.appending(path: "README.md"), encoding: .utf8)]
        let folder = Tree.root.appending(path: "docs")
        for case let path as String in try #require(FileManager.default.enumerator(atPath: folder.path))
        where path.hasSuffix(".md") {
            pages["docs/\(path)"] = try String(contentsOf: folder.appending(path: path), encoding: .utf8)
        }
        return pages
    }

    /// The anchor that links use for a heading.
    private static func anchor(_ heading: Substring) -> String {
        let words = heading.drop { $0 == "#" }.trimmingCharacters(in: .whitespaces).lowercased()
        return String(
            words.filter { $0.isLetter || $0.isNumber || $0 == " " || $0 == "-" || $0 == "_" }.map { $0 == " " ? "-" : $0 })
    }

    /// Returns a page's broken links. External links are not checked.
    private static func deadLinks(_ path: String, in pages: [String: String]) throws -> [String] {
        let expression = try NSRegularExpression(pattern: #"\]\(([^)\s]+)\)"#)
        // Skips fenced code blocks.
        let text = (pages[path] ?? "").components(separatedBy: "```").enumerated().filter { $0.offset % 2 == 0 }.map(\.element)
            .joined()
        var dead: [String] = []
        for match in expression.matches(in: text, range: NSRange(text.startIndex..., in: text)) {
            guard let range = Range(match.range(at: 1), in: text), !text[range].hasPrefix("http") else { continue }
            let parts = text[range].split(separator: "#", maxSplits: 1, omittingEmptySubsequences: false)
            let folder = Tree.root.appending(path: path).deletingLastPathComponent()
            let file = parts[0].isEmpty ? Tree.root.appending(path: path) : folder.appending(path: String(parts[0])).standardized
            if !FileManager.default.fileExists(atPath: file.path) {
                dead.append("\(path): \(text[range])")
            } else if parts.count == 2 {
                let target = pages[String(file.path.dropFirst(Tree.root.standardized.path.count + 1))] ?? ""
                let anchors = target.split(separator: "\n").filter { $0.hasPrefix("#") }.map(anchor)
                if !anchors.contains(String(parts[1])) { dead.append("\(path): \(text[range])") }
            }
        }
        return dead
    }

    /// Returns the topic file names in backquotes that match no file.
    private static func missingFiles(_ text: String, _ names: Set<String>) throws -> [String] {
        let expression = try NSRegularExpression(pattern: "`([A-Z][A-Za-z]+\\+[A-Z][A-Za-z]+)`")
        return expression.matches(in: text, range: NSRange(text.startIndex..., in: text)).compactMap { match in
            Range(match.range(at: 1), in: text).map { String(text[$0]) }
        }.filter { !names.contains($0) }
    }

    @Test func linksResolve() throws {
        let pages = try ReferenceTests.pages()
        #expect(pages.count > 20, "the pages must be found")
        let dead = try pages.keys.sorted().flatMap { try ReferenceTests.deadLinks($0, in: pages) }
        #expect(dead.isEmpty, "\(dead.joined(separator: "\n"))")
    }

    @Test func referencedFilesExist() throws {
        let sources = try Tree.files(["Sources", "Simulations", "Tests"])
        let names = Set(sources.map { URL(filePath: $0.path).deletingPathExtension().lastPathComponent })
        let texts =
            try ReferenceTests.pages().map { ($0.key, $0.value) } + sources.map { ($0.path, $0.lines.joined(separator: "\n")) }
        for (path, text) in texts.sorted(by: { $0.0 < $1.0 }) {
            let missing = try ReferenceTests.missingFiles(text, names)
            #expect(missing.isEmpty, "\(path) names \(missing.joined(separator: ", "))")
        }
    }

    @Test func brokenReferencesAreDetected() throws {
        let pages = [
            "README.md":
                "[a](docs/nowhere.md) [b](#start) [c](#no-such-part) [d](docs/design.md#start) [e](Package.swift)\n## Start\n",
            "docs/design.md": "# Rules\n",
        ]
        let dead = try ReferenceTests.deadLinks("README.md", in: pages)
        expectEqual(dead, ["docs/nowhere.md", "#no-such-part", "docs/design.md#start"].map { "README.md: \($0)" })
        let planted = "Node" + "+Planted"
        try expectEqual(ReferenceTests.missingFiles("`\(planted)`, `Raft+Read`", ["Raft+Read"]), [planted])
    }
}
