import ArgumentParsing
import Base
import PlantedFaults
import Simulator

/// A bug to plant: behind a switch that every build has, or in the code of a build for it.
enum Fault: ArgumentValue {
    case switched(PlantedFault)
    case code(CodeBug)

    static let expectation = "the name of a planted bug"

    /// The catalogue of this build: the bugs in the code, or where it has none those behind switches.
    static var all: [Fault] {
        CodeFault.areBuiltIn ? CodeBug.all.map { .code($0) } : PlantedFault.allCases.map { .switched($0) }
    }

    init?(argument: String) {
        if let fault = PlantedFault(rawValue: argument) {
            self = .switched(fault)
        } else if let fault = CodeBug.all.first(where: { $0.name.description == argument }) {
            self = .code(fault)
        } else {
            return nil
        }
    }

    var name: String {
        switch self {
        case .switched(let fault): fault.rawValue
        case .code(let fault): fault.name.description
        }
    }

    /// What it would do to a user.
    var effect: String { if case .code(let bug) = self { bug.effect.description } else { "" } }

    var argumentText: String { name }

    var switched: PlantedFault? { if case .switched(let fault) = self { fault } else { nil } }

    /// Whether a broken promise is what this bug does. Of one in the code any is: the world is as it always is.
    func breaks(_ kind: Violation.Kind?) -> Bool {
        guard let kind, let switched else { return true }
        return switched.breaks.contains(kind)
    }

    /// Lets it act in this process. False where this build lacks it.
    func plant() -> Bool {
        guard case .code(let fault) = self else { return true }
        CodeFault.plant(fault.name)
        return CodeFault.areBuiltIn
    }
}
