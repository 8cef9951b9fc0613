import Commands
import Node

extension Release {
    static let current = Release(commands: .standard)
}
