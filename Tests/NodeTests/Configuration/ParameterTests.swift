import Base
import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Every parameter of CONFIG SET either takes effect or says that it has none.
@Suite struct ParameterTests {
    @Test func startUpValuesAreNormalizedAndTakeEffect() throws {
        let cluster = try MiniCluster(1) {
            $0.parameters = [
                ("proto-max-bulk-len", "2MB"), ("busy-reply-threshold", "7"), ("dir", "/x"), ("slowlog-log-slower-than", "0"),
            ]
        }
        try #require(cluster.elect() == 0)
        func ask(_ command: String) -> String { cluster.ask(command, cluster.machines[0]) }
        #expect(ask("CONFIG GET proto-max-bulk-len").hasSuffix("\r\n2097152\r\n"))
        #expect(ask("CONFIG GET lua-time-limit").hasSuffix("\r\n7\r\n") && ask("CONFIG GET dir").hasSuffix("\r\n/x\r\n"))
        #expect(ask("SLOWLOG LEN") != ":0\r\n")
        #expect(ask("*2\r\n$4\r\nECHO\r\n$3000000").contains("invalid bulk length"))
    }

    @Test func everyNodeParameterAcceptsItsDefault() {
        var configuration: ServerConfiguration = ServerConfiguration()
        for parameter in NodeParameter.all {
            #expect(
                parameter.expectation(insteadOf: parameter.defaultValue) == nil && parameter.expectation(insteadOf: "x") != nil)
            #expect(configuration.start(parameter.name, parameter.defaultValue) == nil)
        }
        expectEqual(configuration.driver, DriverSettings(clientsMax: 10_000, keepaliveSeconds: 300, logLevel: .info))
    }

    @Test func aChangeWithoutEffectIsLoggedOnce() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        for setting in [
            "appendonly yes", "timeout 5", "client-output-buffer-limit \"pubsub 1mb 0 0\"", "hz 20", "hz 30",
            "client-output-buffer-limit \"normal 1mb 0 0\"",
        ] {
            expectEqual(cluster.ask("CONFIG SET \(setting)", cluster.machines[0]), "+OK\r\n")
        }
        let lines: [String] = cluster.machines[0].lines.filter { $0.contains("has no effect") }
        #expect(lines.count == 2 && lines[0].contains("'hz'") && lines[1].contains("other than 'pubsub'"), "\(lines)")
    }

    @Test func theReferenceListsEveryParameterInTheRightSection() throws {
        let page: URL = repositoryURL("docs/reference/configuration.md")
        let sections: [String] = try String(contentsOf: page, encoding: .utf8).components(separatedBy: "\n## ")
        let titles: [NodeParameter.Scope: String] = [
            .node: "Node parameters", .cluster: "Cluster parameters", .noEffect: "Parameters without effect",
            .readOnly: "Read-only parameters",
        ]
        for parameter in ParameterTable.all {
            let title: String = try #require(titles[parameter.scope])
            let section: String = try #require(sections.first { $0.hasPrefix(title) })
            let isListed: Bool = section.matches(of: /`([a-z*-]+)`/).contains { fnmatch(String($0.1), parameter.name, 0) == 0 }
            #expect(isListed, "add \(parameter.name) to '\(title)' in docs/reference/configuration.md")
        }
    }
}
