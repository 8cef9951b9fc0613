import Database

/// A library whose key names are known. A node sees only what has happened so far, and some keys appear only after a worker has died.
struct KnownLibrary {
    let name: String
    let tag: String
    /// A key with one of these beginnings shows that the library is in use.
    let markers: [String]
    /// Its keys with the default settings: beginnings, and whole names.
    let prefixes: [String]
    var names: [String] = []
    var need: Need = .scripts

    enum Need {
        /// Its scripts use keys that they don't declare.
        case scripts
        /// Every task is a transaction, and results are published.
        case transactions
        /// It writes many independent keys in one transaction, so stored keys alone are no reason to pin it.
        case batches
    }

    static let all: [KnownLibrary] = [
        KnownLibrary(name: "BullMQ", tag: "bull", markers: ["bull:"], prefixes: ["bull:"]),
        KnownLibrary(name: "rq", tag: "rq", markers: ["rq:"], prefixes: ["rq:"]),
        KnownLibrary(name: "saq", tag: "saq", markers: ["saq:"], prefixes: ["saq:"]),
        KnownLibrary(name: "dramatiq", tag: "dramatiq", markers: ["dramatiq:"], prefixes: ["dramatiq"]),
        KnownLibrary(name: "Django Channels", tag: "asgi", markers: ["asgi:", "asgispecific."], prefixes: ["asgi"]),
        KnownLibrary(
            name: "django-cacheops", tag: "cacheops", markers: ["conj:", "schemes:"],
            prefixes: ["as:", "asp:", "conj:", "q:", "schemes:"], names: [""]),
        KnownLibrary(
            name: "Celery", tag: "celery", markers: ["_kombu.", "unacked_index", "celery-task-meta-"],
            prefixes: ["_kombu.", "celery", "unacked"], need: .transactions),
        KnownLibrary(name: "Django's cache", tag: "django", markers: [":1:"], prefixes: [":1:"], need: .batches),
    ]

    func isMarked(by key: [UInt8]) -> Bool { markers.contains { key.starts(with: $0.utf8) } }

    var group: KeyGroup {
        var group: KeyGroup = KeyGroup(need == .scripts ? .undeclared : .transaction, command: "")
        group.keys = names.map { Array($0.utf8) }
        group.prefixes = prefixes.map { Array($0.utf8) }
        group.publishes = need == .transactions
        return group
    }
}
