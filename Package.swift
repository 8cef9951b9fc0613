// swift-tools-version: 6.3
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

/// For code that runs once for a command line: a quarter of the time to compile (docs/decisions/0058-modules-side-by-side.md).
let unoptimized: [SwiftSetting] = [.unsafeFlags(["-Onone", "-no-emit-module-separately-wmo"], .when(configuration: .release))]

func library(_ name: String, path: String? = nil, _ dependencies: [Target.Dependency] = [], _ own: [SwiftSetting] = []) -> Target
{
    .target(name: name, dependencies: dependencies, path: path ?? "Sources/\(name)", swiftSettings: settings + own)
}

/// For a program with one thread: the same object files, linked to the runtime's counting of references without atomic instructions.
let oneThread = LinkerSetting.unsafeFlags(
    ["retain", "release", "retain_n", "release_n", "bridgeObjectRetain", "bridgeObjectRelease"].flatMap {
        ["-Xlinker", "--wrap=swift_\($0)", "-Xlinker", "--defsym=__wrap_swift_\($0)=swift_nonatomic_\($0)"]
    }, .when(configuration: .release))

func program(_ name: String, path: String? = nil, _ dependencies: [Target.Dependency], _ own: [LinkerSetting] = []) -> Target {
    // The programs have the runtime inside: they run where no Swift is installed, and the server's calls to it need no way round
    // (SET with 50 clients: 1.04).
    .executableTarget(
        name: name, dependencies: dependencies, path: path ?? "Sources/\(name)", swiftSettings: settings,
        linkerSettings: [linking] + own)
}

/// With CORACLE_FUZZ_PARSERS_ONLY=1 (`Tests/fuzz/sanitize --short`), kvfuzz leaves out the targets that need the largest modules.
func fuzzer() -> Target {
    let target: Target = program(
        "kvfuzz", path: "Simulations/kvfuzz",
        ["ArgumentParsing", "Base", "RESP", "HTTP", "Lua", "Consensus", "DistributedSnapshot", "Storage", "Database", "Harness"])
    if Context.environment["CORACLE_FUZZ_PARSERS_ONLY"] == "1" {
        target.exclude = ["DatabaseFuzz.swift", "FrameFuzz.swift", "StateFileFuzz.swift", "StateFuzz.swift"]
        target.swiftSettings = settings + [.define("PARSERS_ONLY")]
    } else {
        target.dependencies += ["Commands", "Node", "Simulator"]
    }
    return target
}

func tests(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(name: name, dependencies: dependencies + ["LongTests"], path: "Tests/\(name)", swiftSettings: settings)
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
        library("Database", ["Base", "RESP"]),
        library("Scripting", ["Base", "RESP", "Lua", "Database"]),
        library("Commands", ["Base", "RESP", "Database", "Scripting"]),
        library("DistributedSnapshot", ["Base"]),
        library("HTTP", ["Base"]),
        library("Storage", ["Base", "Consensus"]),
        library("Node", ["Base", "RESP", "HTTP", "Consensus", "DistributedSnapshot", "Storage", "Database"]),
        library("Restoring", ["Base", "RESP", "Consensus", "DistributedSnapshot", "Storage", "Database", "Node"]),

        // Command lines, in the shape of swift-argument-parser.
        library("ArgumentParsing"),

        // The only I/O.
        .systemLibrary(name: "CLinux", path: "Sources/CLinux"),
        .systemLibrary(name: "COpenSSL", path: "Sources/COpenSSL"),
        library(
            "Posix", ["Base", "CLinux", "Storage", .target(name: "COpenSSL", condition: .when(traits: ["TLS"]))]),
        library("Server", ["Base", "CLinux", "HTTP", "Storage", "Node", "Posix"]),
        program("kvd", ["ArgumentParsing", "Base", "Storage", "Commands", "Node", "Posix", "Server"]),

        library("Client", ["ArgumentParsing", "Base", "CLinux", "RESP", "Storage", "Posix"]),
        library("Transfer", ["Base", "RESP", "Database", "Client"]),
        library(
            "Administration",
            [
                "ArgumentParsing", "Base", "CLinux", "RESP", "Consensus", "DistributedSnapshot", "Storage", "Database",
                "Commands", "Node", "Restoring", "Posix", "Client", "Transfer",
            ], unoptimized),
        // kvctl starts kvd from the directory that it lies in: the dependency makes `swift run kvctl` build both.
        program("kvctl", ["Administration", "kvd"]),

        // Worker processes and ports of the programs that test.
        library("Harness", path: "Simulations/Harness"),

        // The same node under a simulated machine.
        library(
            "Simulator", path: "Simulations/Simulator",
            ["Base", "RESP", "Consensus", "DistributedSnapshot", "Storage", "Database", "Commands", "Node", "Restoring"]),
        library("PlantedFaults", path: "Simulations/PlantedFaults"),
        program(
            "kvsim", path: "Simulations/kvsim",
            [
                "ArgumentParsing", "Base", "DistributedSnapshot", "Storage", "Database", "Commands", "Node", "Harness",
                "PlantedFaults", "Simulator",
            ], [oneThread]),

        fuzzer(),

        // The same commands to Coracle and to a real Redis; kvdiff starts the kvd that lies beside it.
        library("Differential", path: "Simulations/Differential", ["Base", "RESP", "Database", "Commands"]),
        program(
            "kvdiff", path: "Simulations/kvdiff",
            ["ArgumentParsing", "Base", "RESP", "Database", "Node", "Harness", "Differential", "kvd"]),
        // What applying commands costs by itself; driven by Tests/performance/commands.
        program("kvapply", path: "Tests/performance/apply", ["Base", "RESP", "Database", "Commands"]),
        // A fixed exchange of three nodes and their clients; driven by Tests/performance/instructions.
        program("kvexchange", path: "Tests/performance/exchange", ["Base", "Consensus", "Storage", "Commands", "Node"]),
        // A Lua program by itself; driven by Tests/performance/lua.
        program("kvlua", path: "Tests/performance/interpreter", ["Base", "Lua"]),

        // Plays and compares the files of Simulations/Scenarios.
        library("Scenarios", path: "Tests/Scenarios"),

        // The trait `.long`.
        .target(name: "LongTests", path: "Tests/LongTests", exclude: ["run"], swiftSettings: settings),

        tests("BaseTests", ["Base"]),
        tests("RESPTests", ["Base", "RESP"]),
        tests("HTTPTests", ["Base", "HTTP"]),
        tests("ConsensusTests", ["Base", "Consensus", "Scenarios"]),
        tests("DistributedSnapshotTests", ["Base", "DistributedSnapshot", "Scenarios"]),
        tests("StorageTests", ["Base", "Consensus", "Storage"]),
        tests("DatabaseTests", ["Base", "RESP", "Database", "Scripting", "Commands", "Differential"]),
        tests("LuaTests", ["Base", "Lua"]),
        tests(
            "NodeTests",
            ["Base", "RESP", "HTTP", "Consensus", "DistributedSnapshot", "Storage", "Database", "Commands", "Node", "Restoring"]),
        tests("PosixTests", ["Base", "HTTP", "Storage", "Node", "Posix", "Server", "kvd"]),
        // They run kvsim, too, which `swift test` builds beside them. As a dependency it would bring `oneThread` into tests that have many.
        tests(
            "SimulatorTests",
            ["Base", "Consensus", "DistributedSnapshot", "Storage", "Database", "Commands", "Node", "Scenarios", "Simulator"]),
        tests("DifferentialTests", ["Base", "RESP", "Database", "Commands", "Differential", "kvdiff"]),
        tests("ArgumentParsingTests", ["ArgumentParsing"]),
        tests("KvctlTests", ["ArgumentParsing", "Base", "RESP", "Client", "Transfer", "Administration"]),
        // With real processes and real peers; needs the programs built beside it.
        tests(
            "ClusterTests",
            [
                "Base", "RESP", "DistributedSnapshot", "Storage", "Database", "Commands", "Node", "Restoring", "Harness", "kvd",
                "kvctl",
            ]),
        // The rules of the house: imports, bans, sizes.
        tests("LintTests", []),
    ]
)
