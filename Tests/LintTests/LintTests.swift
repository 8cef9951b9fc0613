import Foundation
import Testing

@testable import TestSupport

/// Project rules that can be checked automatically. Tests with deliberate violations show that the rules detect them.
@Suite struct LintTests {
    static let pure = [
        "Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "Storage", "Node", "Lua", "ArgumentParsing", "HTTP",
        "Commands", "Scripting", "Restoring", "Structures", "Health", "Compression", "JSON", "Search",
    ]

    /// What each module may import. Dependencies point down only.
    static let imports: [String: Set<String>] = [
        "Base": ["CIntrinsics"],
        "RESP": ["Base"],
        "Consensus": ["Base"],
        "Structures": ["Base", "RESP", "JSON", "Synchronization"],
        "Database": ["Base", "RESP", "JSON", "Structures", "Synchronization"],
        "Scripting": ["Base", "RESP", "Database", "Lua"],
        "Commands": ["Base", "RESP", "JSON", "Database", "Structures", "Scripting", "Lua", "Search"],
        "DistributedSnapshot": ["Base"],
        "HTTP": ["Base"],
        "Health": ["Base"],
        "JSON": ["Base", "RESP"],
        "Search": ["Base", "RESP", "JSON"],
        "Lua": ["Base"],
        "Storage": ["Base", "Consensus"],
        "Node": ["Base", "RESP", "Consensus", "Database", "Structures", "DistributedSnapshot", "HTTP", "Health", "Storage"],
        "Restoring": ["Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "Storage", "Structures", "Node"],
        "Compression": ["Base", "CZstd", "Storage"],
        "ArgumentParsing": [],
        "Posix": ["Base", "CLinux", "COpenSSL", "Consensus", "Glibc", "Storage", "Synchronization"],
        "Server": [
            "Base", "CLinux", "Consensus", "Database", "Glibc", "HTTP", "Node", "Posix", "RESP", "Storage", "Synchronization",
        ],
        "kvd": [
            "ArgumentParsing", "Base", "CLinux", "Database", "Commands", "Consensus", "Glibc", "Node", "Posix", "Server",
            "Storage",
        ],
        "Client": ["ArgumentParsing", "Base", "CLinux", "Database", "Glibc", "Posix", "RESP", "Storage", "Synchronization"],
        "Transfer": ["Base", "Client", "Database", "Structures", "Glibc", "JSON", "RESP", "Search"],
        "Simulator": [
            "Base", "RESP", "Commands", "Consensus", "Database", "Forms", "Structures", "DistributedSnapshot", "Storage", "Node",
            "Health", "JSON", "Restoring",
            "ReferenceModel",
        ],
        "Forms": ["Base", "Database", "JSON", "Structures"],
        "ReferenceModel": [],
        "Differential": ["Base", "RESP", "Commands", "Database", "Forms", "Structures"],
        "Harness": ["Glibc"],
        "kvsim": [
            "ArgumentParsing", "Base", "Consensus", "Database", "Forms", "DistributedSnapshot", "Glibc", "Harness", "Node",
            "Commands", "PlantedFaults", "Simulator",
            "Storage", "Compression", "Posix", "Restoring",
        ],
    ]

    /// Patterns that are banned in pure modules, each with its reason.
    static let bannedInPure: [(pattern: String, reason: String)] = [
        (#"\.random\("#, "pass randomness as a parameter"),
        (#"\.random(Element|Elements)\("#, "pass randomness as a parameter"),
        (#"\bshuffled?\("#, "pass randomness as a parameter"),
        (#"SystemRandomNumberGenerator"#, "pass randomness as a parameter"),
        (#"\b(ContinuousClock|SuspendingClock|Date\(|clock_gettime)"#, "pass the time as a parameter"),
        (#"\bObjectIdentifier\("#, "addresses differ from run to run"),
        (#"\bHasher\(|\.hashValue\b"#, "the standard hash differs from process to process"),
        (#"\bFloat80\b"#, "it exists on one architecture only"),
        (#"(?<!")\b(async|await)\b(?!")|\bTask\s*[{.]|\bactor\s+[A-Z]"#, "scheduling must be deterministic"),
        (#"^\s*print\("#, "a pure module does no output"),
    ]

    /// Patterns that are banned in all code.
    static let bannedEverywhere: [(pattern: String, reason: String)] = [
        (#"\btry!"#, "handle the error"),
        (#"\bas!"#, "use a checked cast"),
        (#"-Ounchecked"#, "checks stay on"),
        (#"^\s*(open|public)\s+(final\s+)?(class|struct|enum|protocol|func|var|let|init|extension)"#, "use `package`"),
        (
            #"(<|>|[<>]=) (ClusterVersion)?\.(second|third|fourth|fifth|sixth|seventh|eighth|ninth)\b"#,
            "name the cluster version's feature"
        ),
    ]

    /// The codes by which clients decide whether to retry. A literal would bypass the error's declaration, and so its row in
    /// docs/reference/errors.md.
    static let undeclaredErrors: [(pattern: String, reason: String)] = [
        (
            #""-?(BUSY|CLUSTERDOWN|CROSSSLOT|DENIED|DISKFULL|LOADING|MOVED|NOQUORUM|NOTBUSY|NOTLEADER|OOM|TRYAGAIN|UNKILLABLE)\b"#,
            "use ErrorText or ErrorCode"
        )
    ]

    /// Files with types that are shared between threads by a protocol that the compiler can't check. Each type documents its
    /// protocol.
    static let uncheckedSendable: Set<String> = [
        "Sources/Posix/BusyKeepaliveTimer.swift", "Simulations/Mutants/Overlay/Sources/Base/DrawnMutants.swift",
        "Simulations/Mutants/Overlay/Sources/Base/MutantSwitch.swift", "Sources/Base/Coverage.swift",
        "Sources/Storage/DiskOperation.swift", "Sources/Posix/BlockWriter.swift", "Sources/Posix/GrowingFiles.swift",
        "Sources/RESP/ReplyWriter.swift", "Sources/Posix/Security/OpenSSLContext.swift", "Sources/Consensus/SharedPayload.swift",
        "Sources/Server/Loading/LoadingServer.swift", "Sources/Posix/ReadAheadSource.swift", "Sources/Client/Fanout.swift",
    ]

    static func violations(_ file: SourceFile, _ rules: [(pattern: String, reason: String)]) -> [String] {
        let code = file.lines.map { SourceFile.code($0) }.joined(separator: "\n")
        let range = NSRange(code.startIndex..., in: code)
        var found: [String] = []
        for rule in rules {
            guard let expression = try? NSRegularExpression(pattern: rule.pattern, options: .anchorsMatchLines) else {
                found.append("the pattern \(rule.pattern) is malformed")
                continue
            }
            for match in expression.matches(in: code, range: range) {
                guard let place = Range(match.range, in: code) else { continue }
                let number = code[..<place.lowerBound].utf8.reduce(0) { $0 + ($1 == 0x0A ? 1 : 0) }
                // A pattern that begins with white space may begin on the line before.
                let line = file.lines[min(number, file.lines.count - 1)]
                found.append("\(file.path):\(number + 1): \(rule.reason): \(line.trimmingCharacters(in: .whitespaces))")
            }
        }
        return found
    }

    static func importViolations(_ file: SourceFile) -> [String] {
        guard let allowed = imports[file.module] else { return [] }
        var found: [String] = []
        for (number, line) in file.lines.enumerated() {
            let words = SourceFile.code(line).split(separator: " ").map(String.init)
            guard let at = words.firstIndex(of: "import"), at + 1 < words.count,
                words[..<at].allSatisfy({
                    $0.hasPrefix("@") || ["package", "internal", "private", "public", "fileprivate"].contains($0)
                })
            else { continue }
            let module = words[at + 1] == "struct" || words[at + 1] == "func" ? words.last ?? "" : words[at + 1]
            let name = module.split(separator: ".").first.map(String.init) ?? module
            if !allowed.contains(name) { found.append("\(file.path):\(number + 1): \(file.module) must not import \(name)") }
        }
        return found
    }

    @Test func modulesImportOnlyWhatTheyMay() throws {
        let found = try Tree.files(["Sources", "Simulations"]).flatMap { LintTests.importViolations($0) }
        #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
    }

    /// The whole `swift test` builds every module, so only `CORACLE_TESTS` would show a missing dependency.
    @Test func testTargetsDependOnWhatTheyImport() throws {
        let manifest = try String(contentsOf: Tree.root.appending(path: "Package.swift"), encoding: .utf8)
        let targets = manifest.matches(of: #/tests\(\s*"(\w+)",\s*\[([^\]]*)\]/#)
        #expect(targets.count > 20, "the test targets must be found")
        let implied: Set<Substring> = ["Foundation", "Glibc", "Synchronization", "Testing", "TestSupport"]
        for target in targets {
            let declared = Set(target.2.matches(of: #/\w+/#).map(\.output)).filter { !$0.hasPrefix("kv") }
            let lines = try Tree.files(["Tests/\(target.1)"]).flatMap(\.lines)
            let imports = lines.filter { $0.hasPrefix("import ") || $0.hasPrefix("@testable import ") }
            let imported = Set(imports.compactMap { $0.split(separator: " ").last }).subtracting(implied)
            expectEqual(declared.symmetricDifference(imported), [], "the dependencies of \(target.1) in Package.swift")
        }
    }

    @Test func pureModulesStayPure() throws {
        let files = try Tree.files(
            LintTests.pure.map { "Sources/\($0)" } + [
                "Simulations/Simulator", "Simulations/ReferenceModel", "Simulations/Differential", "Simulations/Forms",
            ])
        #expect(files.count > 20, "the source files must be found")
        let found = files.flatMap { LintTests.violations($0, LintTests.bannedInPure) }
        #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
    }

    @Test func bannedPatternsAreNotUsed() throws {
        let found = try Tree.files(["Sources", "Simulations"]).flatMap { LintTests.violations($0, LintTests.bannedEverywhere) }
        #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
    }

    /// Tools and simulations are clients, so they match codes as any client does.
    @Test func theServerSendsOnlyDeclaredErrors() throws {
        let modules = LintTests.pure + ["Server", "kvd"]
        let files = try Tree.files(modules.map { "Sources/\($0)" }).filter { !$0.path.hasSuffix("/ErrorCode.swift") }
        let found = files.flatMap { LintTests.violations($0, LintTests.undeclaredErrors) }
        #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
    }

    /// The modules that never replay a log entry or read an old file.
    static let serving = ["Node", "Server", "kvd", "Administration", "Transfer", "Client", "Health", "DistributedSnapshot"]

    /// The patterns that name a cluster version at or below the floor.
    static func oldVersionChecks() throws -> [(pattern: String, reason: String)] {
        let text = try Tree.files(["Sources/Database/Table"]).flatMap(\.lines).joined(separator: "\n")
        let numbered = text.matches(of: #/var (\w+): Self \{ Self\(rawValue:/#).map(\.1)
        let floor = try #require(text.firstMatch(of: #/var floor: Self \{ (\w+) \}/#)?.1)
        let old = numbered.prefix { $0 != floor } + [floor]
        let features = text.matches(of: #/var (\w+): Self \{ (\w+) \}/#).filter { old.contains($0.2) && $0.1 != "floor" }
        let names = (features.map(\.1) + old.dropFirst()).joined(separator: "|")
        return [
            (
                #"([<>]=? |[vV]ersion\??( [=!]=| \?\?|:) )\.(\#(names))\b|ClusterVersion\.(\#(names))\b"#,
                "every serving node has it"
            )
        ]
    }

    @Test func onlyReplayAndFileReadingCheckForOldVersions() throws {
        let rules = try LintTests.oldVersionChecks()
        let found = try Tree.files(LintTests.serving.map { "Sources/\($0)" }).flatMap { LintTests.violations($0, rules) }
        #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
        let planted = SourceFile(
            path: "Sources/Node/Planted.swift",
            lines: [
                "if replica.clusterVersion >= .json {}", "let a = ClusterVersion.sixth", "refusal(version: .search)",
                "if version < .floor || version >= .typedOutcomes || kind == .search {}",
            ])
        expectEqual(LintTests.violations(planted, rules).count, 3)
    }

    @Test func theProductUsesOnlyTheViewsOfTheStateMachine() throws {
        let found = try Tree.files(["Sources"]).flatMap { LintTests.violations($0, [(#"\.internals\b"#, "add to a view")]) }
        #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
    }

    /// A request that left its queue elsewhere would be missing from the statistics, and could leave its client stalled.
    @Test func onlyTheResponderCompletesRequests() throws {
        let files = try Tree.files(["Sources"]).filter {
            !LintTests.violations($0, [(#"\brequests\.removeFirst\b"#, "")]).isEmpty
        }
        expectEqual(files.map(\.path), ["Sources/Node/Clients/Requests/Responder.swift"])
    }

    /// docs/ARCHITECTURE.md lists the owners by their folders.
    @Test func eachComponentIsInTheFolderOfItsOwner() throws {
        let files = try Tree.files(["Sources/Node"])
        func folder(_ file: SourceFile) -> String { String(file.path.split(separator: "/")[2]) }
        let owners = files.filter { $0.path.hasSuffix("Components.swift") && !folder($0).hasSuffix(".swift") }
        expectEqual(owners.count, 7)
        let others: Set = ["Turn", "Lifecycle", "Memory", "Observability", "Configuration"]
        expectEqual(Set(files.map(folder).filter { !$0.hasSuffix(".swift") }), others.union(owners.map(folder)))
        for owner in owners {
            let created = Set(owner.lines.flatMap { $0.matches(of: #/= (\w+)\(/#).map { "\($0.1).swift" } })
            let strays = files.filter { file in
                created.contains(String(file.path.split(separator: "/").last ?? "")) && folder(file) != folder(owner)
                    && !others.contains(folder(file))
            }
            expectEqual(strays.map(\.path), [])
        }
    }

    @Test func uncheckedSendableTypesAreListed() throws {
        for file in try Tree.files(["Sources", "Simulations"]) where !LintTests.uncheckedSendable.contains(file.path) {
            let found = LintTests.violations(
                file, [(#"@unchecked Sendable|nonisolated\(unsafe\)"#, "list the file in uncheckedSendable")])
            #expect(found.isEmpty, "\(found.joined(separator: "\n"))")
        }
    }

    @Test func noUnfinishedWorkMarkersRemain() throws {
        let note = try NSRegularExpression(pattern: "\\b(" + "TO" + "DO|FIX" + "ME|XX" + "X)\\b")
        for file in try Tree.files(["Sources", "Simulations", "Tests"]) {
            let text = file.lines.joined(separator: "\n")
            let found = note.firstMatch(in: text, range: NSRange(text.startIndex..., in: text))
            #expect(found == nil, "\(file.path): finish the work or file an issue")
        }
    }

    @Test func filesStayShort() throws {
        for file in try Tree.files(["Sources", "Simulations"]) {
            #expect(file.lines.count <= 600, "\(file.path) has \(file.lines.count) lines: split it by topic")
        }
    }

    @Test func everyPureModuleHasAnOverview() throws {
        for module in LintTests.pure {
            let path = Tree.root.appending(path: "Sources/\(module)/\(module).swift")
            let text = try String(contentsOf: path, encoding: .utf8)
            let story = text.components(separatedBy: "\n").filter { $0.hasPrefix("//") }
            #expect(story.count >= 5, "Sources/\(module)/\(module).swift must open with an overview of the module")
        }
    }

    // MARK: deliberate violations

    @Test func rulesDetectViolations() {
        let planted = SourceFile(
            path: "Sources/Base/Planted.swift",
            lines: [
                "import Foundation", "package import Glibc", "@testable import Node", "let a = Int.random(in: 0..<3)",
                "let b = list.shuffled()", "let c = Date()", "await x()", "let d = try! y()", "public struct Z {}", "print(1)",
                #"reply("OOM no memory")"#, #"text.hasPrefix("-BUSY")"#, #"reply("BUSYKEY exists")"#,
            ])
        expectEqual(LintTests.importViolations(planted).count, 3)
        expectEqual(LintTests.violations(planted, LintTests.bannedInPure).count, 5)
        expectEqual(LintTests.violations(planted, LintTests.bannedEverywhere).count, 2)
        expectEqual(LintTests.violations(planted, LintTests.undeclaredErrors).count, 2)
        let fine = SourceFile(
            path: "Sources/RESP/Fine.swift",
            lines: ["import Base", "// import Foundation, Date(), try! in a comment", "let x = 1"])
        #expect(LintTests.importViolations(fine).isEmpty)
        #expect(LintTests.violations(fine, LintTests.bannedInPure + LintTests.bannedEverywhere).isEmpty)
    }
}
