// swift-tools-version: 6.3
import Glibc
import PackageDescription

/// Whether to pass the compiler's internal flags, which any other version may rename or reject. CORACLE_TUNED=1 or 0 decides it by hand.
let isTuned: Bool = {
    #if compiler(>=6.3) && !compiler(>=6.4)
        Context.environment["CORACLE_TUNED"] != "0"
    #else
        Context.environment["CORACLE_TUNED"] == "1"
    #endif
}()

func tuning(_ flags: [String], _ condition: BuildSettingCondition? = nil) -> [SwiftSetting] {
    isTuned ? [.unsafeFlags(flags, condition)] : []
}

/// The branch counts of common requests. `Tests/Benchmarks/run profile` records them.
let profile: String = "requests.profdata"

/// Flags for profile-guided optimization (docs/decisions/0065-profile-guided-optimization.md). CORACLE_PROFILE=generate builds
/// with instrumentation instead, and CORACLE_PROFILE=none with neither.
func profileFlags() -> [String] {
    // The profile has no values, such as the benchmark's lengths, and no directory names.
    var llvm: [String] = ["-disable-vp", "-static-func-full-module-prefix=false"]
    var frontend: String = "-ir-profile-generate"
    switch Context.environment["CORACLE_PROFILE"] {
    case "none": return []
    case "generate": break
    default:
        frontend = "-ir-profile-use=\(Context.packageDirectory)/Sources/kvd/\(profile)"
        // A changed function is compiled without the profile. Rare code is still optimized for speed, not for size.
        llvm += ["-no-pgo-warn-mismatch", "-pgso=false", "-profile-summary-hot-count=10000"]
        llvm += ["-enable-ext-tsp-block-placement", "-ext-tsp-apply-without-profile=false"]
        #if arch(x86_64)
            llvm.append("-enable-split-machine-functions")
        #endif
    }
    // Merged functions have no name. The rare parts of two of them would both be called `.cold`, and the compiler then writes an
    // object file without relocations and reports no error.
    return ["-Xfrontend", frontend, "-Xfrontend", "-disable-llvm-merge-functions-pass"] + llvm.flatMap { ["-Xllvm", $0] }
}

// The quick start, `make` and `.ci/run` share object files, so all three must get the same settings. That is why warnings are
// not errors here; `.ci/warnings` finds them after the build.
let settings: [SwiftSetting] = [
    [.swiftLanguageMode(.v6)],
    // In Swift 6.3.1, one of these passes drops assignments (docs/decisions/0003-code-motion.md).
    tuning(["-Xllvm", "-sil-disable-pass=early-codemotion", "-Xllvm", "-sil-disable-pass=late-codemotion"]),
    // Each compiler process reads its whole module and expands every @Test in it, so few large batches are faster than many small.
    tuning(["-driver-batch-size-limit", "200"], .when(configuration: .debug)),
    // Release builds skip work that debug builds, and so most tests, already do (docs/decisions/0055-release-builds.md).
    [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))],
    tuning(
        [
            "-Xfrontend", "-gline-tables-only", "-Xllvm", "-accel-tables=Disable",
            "-Xllvm", "-sil-disable-pass=send-non-sendable", "-Xllvm", "-sil-disable-pass=mandatory-redundant-load-elimination",
        ], .when(configuration: .release)),
    // Lets the linker place each function by itself (`server`).
    tuning(["-Xfrontend", "-function-sections"] + profileFlags(), .when(configuration: .release)),
].flatMap { (group: [SwiftSetting]) in group }

/// With CORACLE_STATIC=1 (`make archive`), the system libraries are linked statically too.
let linking: LinkerSetting =
    Context.environment["CORACLE_STATIC"] == "1"
    ? .unsafeFlags(["-static-executable"]) : .unsafeFlags(["-static-stdlib"], .when(configuration: .release))

/// For code that runs only once. It compiles in a quarter of the time (docs/decisions/0058-modules-side-by-side.md).
let unoptimized: [SwiftSetting] =
    [.unsafeFlags(["-Onone"], .when(configuration: .release))]
    + tuning(["-no-emit-module-separately-wmo"], .when(configuration: .release))

/// For small modules in which unoptimized tests would spend much of their time (docs/decisions/0055-release-builds.md).
let optimized: [SwiftSetting] = [.unsafeFlags(["-O"], .when(configuration: .debug))]

/// With CORACLE_SANITIZE_THREADS=1 (`.ci/run threads`), ThreadSanitizer instruments the modules whose code runs on several threads.
let sanitizesThreads: Bool = Context.environment["CORACLE_SANITIZE_THREADS"] == "1"
let threaded: [SwiftSetting] = sanitizesThreads ? [.unsafeFlags(["-sanitize=thread"]), .define("SANITIZE_THREADS")] : []

func library(_ name: String, path: String? = nil, _ dependencies: [Target.Dependency] = [], _ own: [SwiftSetting] = []) -> Target
{
    .target(name: name, dependencies: dependencies, path: path ?? "Sources/\(name)", swiftSettings: settings + own)
}

func program(_ name: String, path: String? = nil, _ dependencies: [Target.Dependency], _ own: [LinkerSetting] = []) -> Target {
    // The Swift runtime is linked statically, so the programs run without a Swift installation and the server calls the runtime
    // directly (a factor of 1.04 for SET with 50 clients).
    .executableTarget(
        name: name, dependencies: dependencies, path: path ?? "Sources/\(name)", swiftSettings: settings,
        linkerSettings: [linking] + own)
}

/// `lld` keeps the hot code together, and orders it by the profile's call graph.
func server() -> Target {
    let order: LinkerSetting = .unsafeFlags(
        ["-use-ld=lld", "-Xlinker", "-z", "-Xlinker", "keep-text-section-prefix"], .when(configuration: .release))
    let target: Target = program(
        "kvd", ["ArgumentParsing", "Base", "Storage", "Database", "Commands", "Node", "Posix", "Server"], [order])
    target.exclude = [profile]
    if sanitizesThreads { target.linkerSettings?.append(.unsafeFlags(["-sanitize=thread"])) }
    return target
}

/// Only zstd's development package has `libzstd.so` and `libzstd.a`. Naming the versioned library lets a normal build do without it.
func compression() -> Target {
    let target: Target = library("Compression", ["Base", "CZstd", "Storage"])
    target.linkerSettings = [.linkedLibrary(Context.environment["CORACLE_STATIC"] == "1" ? "zstd" : ":libzstd.so.1")]
    return target
}

/// With CORACLE_FUZZ_PARSERS_ONLY=1 (`Simulations/Scripts/sanitize --short`), kvfuzz leaves out what needs the largest modules.
func fuzzer() -> Target {
    let target: Target = program(
        "kvfuzz", path: "Simulations/kvfuzz",
        [
            "ArgumentParsing", "Base", "RESP", "HTTP", "JSON", "Lua", "Consensus", "DistributedSnapshot", "Storage",
            "Structures", "Database", "Compression", "Forms", "Harness",
        ])
    if Context.environment["CORACLE_FUZZ_PARSERS_ONLY"] == "1" {
        target.exclude = ["DatabaseFuzz.swift", "FrameFuzz.swift", "StateFileFuzz.swift", "StateFuzz.swift"]
        target.swiftSettings = settings + [.define("PARSERS_ONLY")]
    } else {
        target.dependencies += ["Commands", "Health", "Node", "Simulator"]
    }
    return target
}

/// Tests compile faster with little debug information.
let testSettings: [SwiftSetting] = settings + tuning(["-Xfrontend", "-gline-tables-only"])

func tests(_ name: String, _ dependencies: [Target.Dependency], data: [String] = []) -> Target {
    .testTarget(
        name: name, dependencies: dependencies + ["TestSupport"], path: "Tests/\(name)", exclude: data,
        swiftSettings: testSettings)
}

func support(_ layer: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(
        name: "\(layer)TestSupport", dependencies: dependencies + ["TestSupport"], path: "Tests/Support/\(layer)",
        swiftSettings: testSettings)
}

extension Target.Dependency {
    var name: String {
        switch self {
        case .byNameItem(let name, _), .targetItem(let name, _): name
        default: ""
        }
    }
}

extension Package {
    /// Removes the targets that `roots` don't need. The others keep their settings, and so their object files.
    func keepOnly(_ roots: [String]) {
        var needed: Set<String> = Set(roots)
        for _ in targets {
            for target in targets where needed.contains(target.name) { needed.formUnion(target.dependencies.map(\.name)) }
        }
        targets.removeAll { !needed.contains($0.name) }
        products.removeAll { !needed.contains($0.name) }
    }

    /// The test target that `Consensus` or `ConsensusTests` means.
    func testTarget(named name: Substring) -> String {
        let known: [String] = targets.map(\.name).filter { $0.hasSuffix("Tests") }.sorted()
        if let found = known.first(where: { $0 == name || $0 == name + "Tests" }) { return found }
        let choices: String = known.map { $0.dropLast("Tests".count) }.joined(separator: ", ")
        print("error: CORACLE_TESTS: there is no test target '\(name)'. Choose from: \(choices)")
        exit(1)
    }
}

let package = Package(
    name: "coracle",
    products: [
        .executable(name: "kvd", targets: ["kvd"]),
        .executable(name: "kvctl", targets: ["kvctl"]),
        .executable(name: "kvsim", targets: ["kvsim"]),
        .executable(name: "kvdiff", targets: ["kvdiff"]),
    ],
    traits: [
        .trait(
            name: "Simulation", description: "For kvsim: counts coverage marks."),
        .trait(name: "TLS", description: "Encrypts connections of kvd and kvctl; needs OpenSSL 3."),
    ],
    targets: [
        // CPU instructions that Swift does not expose.
        .systemLibrary(name: "CIntrinsics", path: "Sources/CIntrinsics"),

        // Pure modules: no I/O, no clock, no randomness of their own. Dependencies point down only.
        library("Base", ["CIntrinsics"], optimized),
        library("RESP", ["Base"], optimized),
        library("Consensus", ["Base"], optimized),
        library("Lua", ["Base"]),
        library("JSON", ["Base", "RESP"]),
        library("Search", ["Base", "RESP", "JSON"]),
        library("Structures", ["Base", "RESP", "JSON"]),
        library("Database", ["Base", "RESP", "JSON", "Structures"]),
        library("Scripting", ["Base", "RESP", "Lua", "Database"]),
        library("Commands", ["Base", "RESP", "JSON", "Search", "Lua", "Structures", "Database", "Scripting"]),
        library("DistributedSnapshot", ["Base"], optimized),
        library("HTTP", ["Base"]),
        library("Health", ["Base"]),
        library("Storage", ["Base", "Consensus"], optimized),
        library(
            "Node", ["Base", "RESP", "HTTP", "Health", "Consensus", "DistributedSnapshot", "Storage", "Structures", "Database"]),
        library("Restoring", ["Base", "RESP", "Consensus", "DistributedSnapshot", "Storage", "Structures", "Database", "Node"]),

        // Command line parsing, with an interface like swift-argument-parser's.
        library("ArgumentParsing", [], unoptimized),

        // The I/O layer and the server. The pure modules above do no I/O.
        .systemLibrary(name: "CLinux", path: "Sources/CLinux"),
        .systemLibrary(name: "COpenSSL", path: "Sources/COpenSSL"),
        library(
            "Posix", ["Base", "CLinux", "Storage", .target(name: "COpenSSL", condition: .when(traits: ["TLS"]))], threaded),
        library("Server", ["Base", "CLinux", "RESP", "HTTP", "Database", "Storage", "Node", "Posix"], threaded),
        server(),

        .systemLibrary(name: "CZstd", path: "Sources/CZstd"),
        compression(),

        library("Client", ["ArgumentParsing", "Base", "CLinux", "RESP", "Storage", "Database", "Posix"]),
        library("Transfer", ["Base", "RESP", "JSON", "Search", "Structures", "Database", "Client"]),
        library(
            "Administration",
            [
                "ArgumentParsing", "Base", "CLinux", "RESP", "JSON", "Consensus", "DistributedSnapshot", "Storage", "Structures",
                "Database",
                "Commands", "Health", "Node", "Restoring", "Compression", "Posix", "Client", "Transfer",
            ], unoptimized),
        // kvctl starts the kvd in its own directory. The dependency makes `swift run kvctl` build both.
        program("kvctl", ["Administration", "kvd"]),

        // Worker processes and port reservations for the test programs.
        library("Harness", path: "Simulations/Harness"),

        // The encodings of values, for generators and checkers.
        library("Forms", path: "Simulations/Forms", ["Base", "JSON", "Structures", "Database"]),

        // What clients must see. It depends on nothing, so it shares no code with the product.
        library("ReferenceModel", path: "Simulations/ReferenceModel"),
        // Runs the real node on simulated machines.
        library(
            "Simulator", path: "Simulations/Simulator",
            [
                "Base", "RESP", "Consensus", "DistributedSnapshot", "Storage", "Structures", "Database", "Forms", "Commands",
                "Health", "Node",
                "JSON", "Restoring",
                "ReferenceModel",
            ]),
        library("PlantedFaults", path: "Simulations/PlantedFaults"),
        program(
            "kvsim", path: "Simulations/kvsim",
            [
                "ArgumentParsing", "Base", "DistributedSnapshot", "Storage", "Database", "Forms", "Commands", "Node", "Harness",
                "Compression", "Posix", "Restoring", "PlantedFaults", "Simulator",
            ]),

        // Differential testing against a real Redis. kvdiff starts the kvd in its own directory.
        library(
            "Differential", path: "Simulations/Differential", ["Base", "RESP", "Structures", "Database", "Forms", "Commands"]),
        program(
            "kvdiff", path: "Simulations/kvdiff",
            ["ArgumentParsing", "Base", "RESP", "Database", "Forms", "Node", "Harness", "Differential", "kvd"]),

        // The helpers and drivers that the tests share, in one module for each layer (Tests/Support/TestSupport.swift).
        .testTarget(
            name: "TestSupport", dependencies: ["Base"], path: "Tests/Support", exclude: ["Storage", "Database", "Node"],
            swiftSettings: testSettings),
        support("Storage", ["Base", "Consensus", "Storage"]),
        support("Database", ["Base", "RESP", "JSON", "Structures", "Database", "Forms", "Commands"]),
        support(
            "Node",
            [
                "Base", "RESP", "HTTP", "Consensus", "DistributedSnapshot", "Storage", "Database", "Commands", "Node",
                "Restoring", "StorageTestSupport", "DatabaseTestSupport",
            ]),

        tests("BaseTests", ["Base"]),
        tests("RESPTests", ["Base", "RESP"]),
        tests("HTTPTests", ["Base", "HTTP"]),
        tests("JSONTests", ["Base", "RESP", "JSON"]),
        tests("SearchTests", ["Base", "RESP", "JSON", "Search"]),
        tests("HealthTests", ["Health"]),
        tests("ConsensusTests", ["Base", "Consensus"]),
        tests("DistributedSnapshotTests", ["Base", "DistributedSnapshot"]),
        tests("StorageTests", ["Base", "Consensus", "Storage", "StorageTestSupport"]),
        tests("StructuresTests", ["Base", "Structures"]),
        tests(
            "DatabaseTests",
            ["Base", "RESP", "JSON", "Structures", "Database", "Forms", "Scripting", "Commands", "DatabaseTestSupport"]),
        tests(
            "ScriptingTests", ["Base", "RESP", "Database", "Scripting", "Commands", "DatabaseTestSupport"],
            data: ["released-scripts.expected"]),
        tests(
            "CommandsTests",
            ["Base", "RESP", "Structures", "Database", "Forms", "Commands", "Differential", "DatabaseTestSupport"]),
        tests("LuaTests", ["Base", "Lua"]),
        tests(
            "NodeTests",
            [
                "Base", "RESP", "HTTP", "Consensus", "DistributedSnapshot", "Storage", "Structures", "Database", "Commands",
                "Health", "Node", "Restoring", "StorageTestSupport", "DatabaseTestSupport", "NodeTestSupport",
            ]),
        tests(
            "RestoringTests",
            [
                "Base", "RESP", "Consensus", "DistributedSnapshot", "Storage", "Database", "Forms", "Commands", "Node",
                "Restoring", "Compression", "StorageTestSupport", "DatabaseTestSupport", "NodeTestSupport",
            ]),
        tests("PosixTests", ["Base", "CLinux", "Storage", "Posix"]),
        tests("ServerTests", ["Base", "Consensus", "HTTP", "Storage", "Node", "Posix", "Server", "kvd"]),
        tests(
            "SimulatorTests",
            [
                "Base", "RESP", "Consensus", "DistributedSnapshot", "Storage", "Database", "Commands", "Node", "ReferenceModel",
                "Simulator", "kvsim",
            ]),
        tests("DifferentialTests", ["Base", "RESP", "Database", "Forms", "Commands", "Differential", "kvdiff"]),
        tests("ArgumentParsingTests", ["ArgumentParsing"]),
        tests("ClientTests", ["Base", "RESP", "Client"]),
        tests(
            "TransferTests",
            ["Base", "RESP", "JSON", "Structures", "Database", "Commands", "Client", "Transfer", "DatabaseTestSupport"]),
        tests(
            "AdministrationTests",
            [
                "ArgumentParsing", "Base", "RESP", "Database", "Commands", "Client", "Transfer", "Health", "Administration",
                "kvctl",
            ]),
        // The project's source rules: imports, banned constructs and file sizes.
        tests("LintTests", []),
    ]
)

// The fuzzer and the benchmark programs. `swift test` compiles every target, so they are targets only with CORACLE_TOOLS=1.
if Context.environment["CORACLE_TOOLS"] == "1" {
    package.targets += [
        fuzzer(),
        // Measures the cost of applying commands; driven by `Tests/Benchmarks/run commands`.
        program("kvapply", path: "Tests/Benchmarks/apply", ["Base", "RESP", "Database", "Commands"]),
        // A fixed workload for three nodes and their clients; driven by `Tests/Benchmarks/run instructions`.
        program("kvexchange", path: "Tests/Benchmarks/exchange", ["Base", "Consensus", "Storage", "Commands", "Node"]),
        // Runs a standalone Lua program; driven by `Tests/Benchmarks/run lua`.
        program("kvlua", path: "Tests/Benchmarks/interpreter", ["Base", "Lua"]),
    ]
}

// `swift test` builds every target, whatever its filter. `CORACLE_TESTS=Consensus,Storage swift test` builds only what those need.
if let names = Context.environment["CORACLE_TESTS"], !names.isEmpty {
    package.keepOnly(names.split(separator: ",").map(package.testTarget(named:)))
} else {
    // SwiftPM gives a free core to any module that is ready. These wait for a module that they don't import, so that they don't
    // delay the longest chain: JSON, Structures, Database, Node (docs/decisions/0058-modules-side-by-side.md).
    let waits: [String: Target.Dependency] = [
        "Health": "Structures", "HTTP": "Health", "DistributedSnapshot": "Health", "Consensus": "Health", "Transfer": "Scripting",
    ]
    for target in package.targets {
        if let earlier = waits[target.name] { target.dependencies.append(earlier) }
    }
}
