import ArgumentParsing
import Base
import PlantedFaults
import Simulator

/// A bug to plant: a fault that one particular checker must find, or mutants that any checker may find.
enum Fault: ArgumentValue {
    case switched(PlantedFault)
    case code([Mutant])

    static let expectation: String =
        "one of " + all.map(\.name).joined(separator: ", ")
        + " (mutants need the build of 'Simulations/Scripts/catalogue --build')"

    /// The catalogue of this build: its mutants or, if it has none, the faults that need none.
    static var all: [Fault] {
        if !Mutant.catalogue.isEmpty { return Mutant.catalogue.map { .code([$0]) } }
        return PlantedFault.allCases.filter(\.mutants.isEmpty).map { .switched($0) }
    }

    init?(argument: String) {
        if let fault = PlantedFault(rawValue: argument) {
            self = .switched(fault)
            return
        }
        let names: [Substring] = argument.split(separator: ",", omittingEmptySubsequences: false)
        let mutants: [Mutant] = names.compactMap { name in Mutant.catalogue.first { $0.name == name } }
        guard mutants.count == names.count else { return nil }
        self = .code(mutants)
    }

    var name: String {
        switch self {
        case .switched(let fault): fault.rawValue
        case .code(let mutants): mutants.map(\.name).joined(separator: ",")
        }
    }

    /// The bug's effect on a user.
    var effect: String { if case .code(let bugs) = self { bugs.map(\.effect).joined(separator: " ") } else { "" } }

    /// Whether only sharded runs can find it.
    var isSharded: Bool { if case .code(let bugs) = self { bugs.contains(where: \.isSharded) } else { false } }

    var argumentText: String { name }

    var switched: PlantedFault? { if case .switched(let fault) = self { fault } else { nil } }

    /// Whether this bug can explain the failed check. Any failure counts for a mutant, because it does not change the run's
    /// options.
    func breaks(_ kind: Violation.Kind?) -> Bool {
        guard let kind, let switched else { return true }
        return switched.breaks.contains(kind)
    }

    /// Activates the mutants that it needs in this process. Returns false if this build lacks them.
    func plant() -> Bool {
        let mutants: [String] = switched?.mutants ?? name.split(separator: ",").map { String($0) }
        #if Mutants
            MutantSwitch.activate(mutants)
            return true
        #else
            return mutants.isEmpty
        #endif
    }
}
