import Base
import Commands
import Database
import Node

/// Replaces a lost password with `--reset-users` (docs/internals/access.md). It takes a quorum with the same file, works once, and
/// works again after a start without the option.
final class UserResetProcedure: Procedure {
    override class var name: String { "userReset" }

    override func perform() throws(Violation) {
        try expect("SET kept 1", "OK")
        try change(to: "lost")
        var voters: [Machine] = world.group(.first)
        for round in 0..<random.number(in: 1...2) {
            random.permute(&voters)
            let (minority, last): ([Machine], Machine) = (Array(voters.prefix(voters.count / 2)), voters[voters.count / 2])
            try restart(minority, resettingTo: "new\(round)")
            if voters.count > 1 && random.chance(1, in: 2) { try restart([last], resettingTo: "other") }
            try checkLogins(refusing: "new\(round)")
            try restart([last], resettingTo: "new\(round)")
            try checkLogins(refusing: exchange(&password, with: "new\(round)") ?? "")
            try change(to: "later\(round)")
            if round == 0 { try editUsersFile(at: last) }
            try restart(random.chance(1, in: 2) ? voters : minority + [last], resettingTo: "new\(round)")
            try checkLogins(refusing: "new\(round)")
            try restart(voters, resettingTo: nil)
        }
    }

    /// A repeated attempt may find the password changed, so its reply says nothing.
    private func change(to new: String) throws(Violation) {
        try ask("ACL SETUSER default resetpass >\(new)")
        password = new
        try settle()
    }

    /// Adds a user to the file of ACL SAVE. After ACL LOAD, every shard must have that user and the saved password.
    private func editUsersFile(at machine: Machine) throws(Violation) {
        let client: Client = send([words("AUTH \(password ?? "")"), words("ACL SAVE")], to: machine)
        client.download = []
        for command in ["AUTH", "ACL SAVE"] { try receive("OK", by: client, after: command) }
        if let link = client.link { link.usersToLoad = link.savedUsers + "\nuser added on >word" }
        try converse(client, ["ACL LOAD": "OK"])
        simulation.connections.disconnect(client)
        for shard in options.shards { try expect("AUTH added word", "OK", at: world.group(shard)) }
        try settle()
        noteReached("usersFileLoaded")
    }

    private func restart(_ group: [Machine], resettingTo new: String?) throws(Violation) {
        for machine in group {
            machine.resetUsersFile = new.map { "user default on >\($0) ~* &* +@all\n" }
            try switchOff([machine])
            try switchOn([machine])
            try wait(random.choice(of: [0, 5, 100]))
        }
        try settle()
        // A node makes its request once it has caught up.
        try wait(100)
        try settle()
    }

    private func checkLogins(refusing wrong: String) throws(Violation) {
        for shard in options.shards {
            try expect("GET kept", "1", at: world.group(shard))
            try expect("AUTH \(wrong)", "-WRONGPASS", at: world.group(shard))
        }
    }
}
