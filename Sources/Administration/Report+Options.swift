import ArgumentParsing
import Client
import DistributedSnapshot

extension Report {
    /// Prints the form that the command line asks for.
    func print(_ values: Values) { print(asJSON: values[Tool.json]) }
}

extension SnapshotID: JSONString {}
