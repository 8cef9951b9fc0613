import ArgumentParsing
import Base
import PlantedFaults
import Simulator

/// A bug to plant: a fault that one particular checker must find, or a mutant that any checker may find.
enum Fault: ArgumentValue {
    case switched(PlantedFault)
    case code(Mutant)

    static let expectation: String =
        "one of " + all.map(\.name).joined(separator: ", ")
        + " (mutants need the build of 'Simulations/Scripts/catalogue --build')"

    /// The catalogue of this build: its mutants or, if it has none, the faults that need none.
    static var all: [Fault] {
        if !Mutant.catalogue.isEmpty { return Mutant.catalogue.map { .code($0) } }
        return PlantedFault.allCases.filter(\.mutants.isEmpty).map { .switched($0) }
    }

    init?(argument: String) {
        if let fault = PlantedFault(rawValue: argument) {
            self = .switched(fault)
        } else if let fault = Mutant.catalogue.first(where: { $0.name == argument }) {
            self = .code(fault)
        } else {
            return nil
        }
    }

    var name: String {
        switch self {
        case .switched(let fault): fault.rawValue
        case .code(let fault): fault.name
        }
    }

    /// The bug's effect on a user.
    var effect: String { if case .code(let bug) = self { bug.effect } else { "" } }

    /// Whether only sharded runs can find it.
    var isSharded: Bool { if case .code(let bug) = self { bug.isSharded } else { false } }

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
        let mutants: [String] = switched?.mutants ?? [name]
        #if Mutants
            MutantSwitch.activate(mutants)
            return true
        #else
            return mutants.isEmpty
        #endif
    }
}
