// swift-tools-version: 6.2
import PackageDescription

/// Warnings are errors everywhere: a warning that stays is a warning that nobody reads.
///
/// The optimizer's code motion passes are off: in Swift 6.3.1 one of them drops assignments to a local struct of several fields
/// that is filled in a loop (docs/decisions/0003-code-motion.md; `SET key value NX` lost its NX).
let settings: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .treatAllWarnings(as: .error),
    .unsafeFlags(
        ["-Xllvm", "-sil-disable-pass=early-codemotion", "-Xllvm", "-sil-disable-pass=late-codemotion"],
        .when(configuration: .release)),
    // What debug builds, and so all tests, do for releases (docs/decisions/0055-release-builds.md).
    .unsafeFlags(
        [
            "-enforce-exclusivity=unchecked", "-Xfrontend", "-gline-tables-only",
            "-Xllvm", "-sil-disable-pass=send-non-sendable", "-Xllvm", "-sil-disable-pass=mandatory-redundant-load-elimination",
        ], .when(configuration: .release)),
]

/// With CORACLE_STATIC=1 (`make archive`) the system's libraries are inside the programs, too.
let linking: LinkerSetting =
    Context.environment["CORACLE_STATIC"] == "1"
    ? .unsafeFlags(["-static-executable"]) : .unsafeFlags(["-static-stdlib"], .when(configuration: .release))

func library(_ name: String, path: String? = nil, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(name: name, dependencies: dependencies, path: path ?? "Sources/\(name)", swiftSettings: settings)
}

func program(_ name: String, path: String? = nil, _ dependencies: [Target.Dependency] = []) -> Target {
    // The programs have the runtime inside: they run where no Swift is installed, and the server's calls to it need no way round
    // (SET with 50 clients: 1.04).
    .executableTarget(
        name: name, dependencies: dependencies, path: path ?? "Sources/\(name)", swiftSettings: settings,
        linkerSettings: [linking])
}

func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(name: name, dependencies: dependencies, path: "Tests/\(name)", swiftSettings: settings)
}

let package = Package(
    name: "coracle",
    products: [
        .executable(name: "kvd", targets: ["kvd"]),
        .executable(name: "kvctl", targets: ["kvctl"]),
        .executable(name: "kvsim", targets: ["kvsim"]),
        .executable(name: "kvfuzz", targets: ["kvfuzz"]),
        .executable(name: "kvdiff", targets: ["kvdiff"]),
    ],
    traits: [
        .trait(
            name: "Simulation", description: "For kvsim: counts rare situations, and has bugs in the code that can be planted."),
        .trait(name: "TLS", description: "Encrypts connections of kvd and kvctl; needs OpenSSL 3."),
    ],
    targets: [
        // Instructions that Swift has no name for.
        .systemLibrary(name: "CIntrinsics", path: "Sources/CIntrinsics"),

        // Pure modules: no I/O, no clock, no randomness of their own. Dependencies point down only.
        library("Base", ["CIntrinsics"]),
        library("RESP", ["Base"]),
        library("Consensus", ["Base"]),
        library("Lua", ["Base"]),
        library("Database", ["Base", "RESP", "Lua"]),
        library("DistributedSnapshot", ["Base"]),
        library("HTTP", ["Base"]),
        library("Storage", ["Base", "Consensus"]),
        library("Node", ["Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "HTTP", "Storage"]),

        // Command lines, in the shape of swift-argument-parser.
        library("ArgumentParsing"),

        // The only I/O.
        .systemLibrary(name: "CLinux", path: "Sources/CLinux"),
        .systemLibrary(name: "COpenSSL", path: "Sources/COpenSSL"),
        library(
            "Posix", ["Base", "CLinux", "HTTP", "Node", "Storage", .target(name: "COpenSSL", condition: .when(traits: ["TLS"]))]),
        program("kvd", ["ArgumentParsing", "Base", "Node", "Posix", "Storage"]),
        // kvctl starts kvd from the directory that it lies in: the dependency makes `swift run kvctl` build both.
        program(
            "kvctl",
            [
                "ArgumentParsing", "Base", "RESP", "Database", "Consensus", "DistributedSnapshot", "Storage", "Node", "CLinux",
                "Posix", "kvd",
            ]),

        // Worker processes and ports of the programs that test.
        library("Harness", path: "Simulations/Harness"),

        // The same node under a simulated machine.
        library(
            "Simulator", path: "Simulations/Simulator",
            ["Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "Storage", "Node"]),
        library("PlantedFaults", path: "Simulations/PlantedFaults"),
        program(
            "kvsim", path: "Simulations/kvsim",
            [
                "ArgumentParsing", "Base", "Database", "DistributedSnapshot", "Harness", "PlantedFaults", "Storage", "Node",
                "Simulator",
            ]),

        program(
            "kvfuzz", path: "Simulations/kvfuzz",
            [
                "ArgumentParsing", "Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "HTTP", "Harness", "Lua",
                "Storage",
                "Node", "Simulator",
            ]),

        // The same commands to Coracle and to a real Redis; kvdiff starts the kvd that lies beside it.
        library("Differential", path: "Simulations/Differential", ["Base", "RESP", "Database"]),
        program(
            "kvdiff", path: "Simulations/kvdiff",
            ["ArgumentParsing", "Base", "RESP", "Database", "Differential", "Harness", "kvd"]),
        // What applying commands costs by itself; driven by Tests/performance/commands.
        program("kvapply", path: "Tests/performance/apply", ["Base", "RESP", "Database"]),
        // A fixed exchange of three nodes and their clients; driven by Tests/performance/instructions.
        program("kvexchange", path: "Tests/performance/exchange", ["Base", "Consensus", "Storage", "Node"]),
        // A Lua program by itself; driven by Tests/performance/lua.
        program("kvlua", path: "Tests/performance/interpreter", ["Base", "Lua"]),

        // Plays and compares the files of Simulations/Scenarios.
        library("Scenarios", path: "Tests/Scenarios"),

        tests("BaseTests", ["Base"]),
        tests("RESPTests", ["Base", "RESP"]),
        tests("HTTPTests", ["Base", "HTTP"]),
        tests("ConsensusTests", ["Base", "Consensus", "Scenarios"]),
        tests("DistributedSnapshotTests", ["Base", "DistributedSnapshot", "Scenarios"]),
        tests("StorageTests", ["Base", "Consensus", "Storage"]),
        tests("DatabaseTests", ["Base", "RESP", "Database", "Differential"]),
        tests("LuaTests", ["Base", "Lua"]),
        tests("NodeTests", ["Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "HTTP", "Storage", "Node"]),
        tests("PosixTests", ["Base", "HTTP", "Node", "Storage", "Posix", "kvd"]),
        // The program is run, too.
        tests(
            "SimulatorTests",
            [
                "Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "Scenarios", "Storage", "Node", "Simulator",
                "kvsim",
            ]),
        tests("DifferentialTests", ["Base", "RESP", "Database", "Differential", "kvdiff"]),
        tests("ArgumentParsingTests", ["ArgumentParsing"]),
        tests("KvctlTests", ["Base", "RESP", "ArgumentParsing", "kvctl"]),
        // With real processes and real peers; needs the programs built beside it.
        tests(
            "ClusterTests",
            ["Base", "RESP", "Consensus", "Database", "DistributedSnapshot", "Harness", "Storage", "Node", "kvd", "kvctl"]),
        // The rules of the house: imports, bans, sizes.
        tests("LintTests", []),
    ]
)
