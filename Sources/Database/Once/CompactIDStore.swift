import Base
import Structures

/// The KV.ONCE ids whose replies were dropped, since cluster version 7.
///
/// A system key for each would take six times the memory, so they are packed into *pages*. A page is a system key of kind
/// `onceIDPage`, and holds one user's `CompactID`s in a range of hashes, in order. It expires with its newest id.
final class CompactIDStore {
    /// A page's name: two UInt64.
    struct Name: Comparable {
        static let byteCount: Int = 16

        /// The user's tag.
        let user: UInt64
        /// The largest hash that belongs to the page. Its range begins after that of the user's previous page.
        let bound: UInt64

        func withView<Result>(_ body: (ByteView) -> Result) -> Result {
            withUnsafeBytes(of: (user.littleEndian, bound.littleEndian)) { body(ByteView($0)) }
        }

        static func < (a: Name, b: Name) -> Bool { a.user != b.user ? a.user < b.user : a.bound < b.bound }
    }

    /// A page, ordered by the expiry time of its oldest id.
    private struct Age: Comparable {
        let page: Name
        let expiryTime: Int64

        init(_ page: Name, _ ids: [CompactID]) {
            self.page = page
            expiryTime = ids.reduce(.max) { min($0, $1.expiryTime) }
        }

        static func < (a: Age, b: Age) -> Bool {
            a.page.user == b.page.user && a.expiryTime != b.expiryTime ? a.expiryTime < b.expiryTime : a.page < b.page
        }
    }

    /// A smaller page joins the next one, and a larger one is split.
    private static let pageSizes: ClosedRange<Int> = 24...64
    /// An id with its part of the smallest page.
    private static let idBytesMax: Int =
        CompactID.byteCount + (1 + Name.byteCount + SystemMemory.overheadBytes) / pageSizes.lowerBound + 1

    private var pages: OrderedSet<Name> = OrderedSet()
    private var ages: OrderedSet<Age> = OrderedSet()
    /// An expired id counts until its page changes or expires.
    private(set) var counts: UserTally = UserTally()
    private(set) var oldestHolders: OldestHolders = OldestHolders()
    private(set) var census: OnceCensus = OnceCensus()

    var isEmpty: Bool { pages.isEmpty }

    /// - Parameter key: the name that the reply's system key had.
    func find(_ key: ByteView, _ execution: Execution) -> CompactID? {
        if isEmpty { return nil }
        let name: Digest = Digest(key, seed: execution.seed)
        return ids(in: page(of: key.integer(at: 0, as: UInt64.self), for: name.high), execution).first {
            $0.hasName(name) && $0.expiryTime > execution.nowMilliseconds
        }
    }

    /// Stores an id, unless a newer use of it is stored.
    func insert(_ id: CompactID, of user: UInt64, _ execution: Execution) {
        change(page(of: user, for: id.hash), execution) { ids in
            if let known = ids.firstIndex(where: id.hasName(of:)) {
                if !ids[known].isNewer(than: id) { ids[known] = id }
            } else {
                ids.insert(id, at: ids.firstIndex { $0.hash > id.hash } ?? ids.count)
            }
        }
    }

    /// The expiry time of the oldest id of a user that has one.
    func firstExpiryTime(of user: UInt64) -> Int64 { oldest(of: user).expiryTime }

    func removeOldest(of user: UInt64, _ execution: Execution) {
        let age: Age = oldest(of: user)
        change(age.page, execution) { ids in
            if let index = ids.firstIndex(where: { $0.expiryTime == age.expiryTime }) { ids.remove(at: index) }
        }
    }

    private func oldest(of user: UInt64) -> Age {
        guard let age = ages.first(skipping: { $0.page.user < user }) else { unreachable("a counted id has a page") }
        check(age.page.user == user, "a counted id has a page of its user")
        return age
    }

    // MARK: pages

    /// Walking in this order misses no id that stays, however the pages are split and joined between the steps.
    func page(after name: Name?) -> Name? { name.map { name in pages.first(skipping: { $0 <= name }) } ?? pages.first }

    func ids(in page: Name, _ execution: Execution) -> [CompactID] {
        page.withView { execution.systemValue(.onceIDPage, $0) }.map(CompactID.decode) ?? []
    }

    /// The user's last page may not exist yet.
    private func page(of user: UInt64, for hash: UInt64) -> Name {
        let (wanted, last): (Name, Name) = (Name(user: user, bound: hash), Name(user: user, bound: .max))
        let found: Name = min(pages.first(skipping: { $0 < wanted }) ?? last, last)
        check(found.user == user && found.bound >= hash, "an id belongs to a page of its user that covers its hash")
        return found
    }

    private func change(_ name: Name, _ execution: Execution, _ edit: (inout [CompactID]) -> Void) {
        var (name, ids): (Name, [CompactID]) = (name, ids(in: name, execution))
        let now: Int64 = execution.nowMilliseconds
        edit(&ids)
        ids.removeAll { $0.expiryTime <= now }
        if ids.count < CompactIDStore.pageSizes.lowerBound, let next = page(after: name), next.user == name.user {
            write([], to: name, execution)
            ids += self.ids(in: next, execution)
            name = next
        }
        if isTooLarge(ids, execution), case let bound = ids[ids.count / 2].hash,
            let end = ids.firstIndex(where: { $0.hash > bound })
        {
            write(Array(ids[..<end]), to: Name(user: name.user, bound: bound), execution)
            ids.removeFirst(end)
        }
        write(ids, to: name, execution)
    }

    private func isTooLarge(_ ids: [CompactID], _ execution: Execution) -> Bool {
        ids.count > CompactIDStore.pageSizes.upperBound
            || ids.count > 2 && execution.takesRareBranch("oncePageSplitsEarly", occasion: ids.count)
    }

    private func write(_ ids: [CompactID], to page: Name, _ execution: Execution) {
        reindex(page, from: self.ids(in: page, execution), to: ids)
        page.withView { key in
            if ids.isEmpty {
                _ = execution.removeSystemKey(.onceIDPage, key)
                return
            }
            let expiryTime: Int64 = ids.reduce(0) { max($0, $1.expiryTime) }
            ids.withUnsafeBytes { execution.setSystemKey(.onceIDPage, key, ByteView($0), expiryTime: expiryTime) }
        }
    }

    private func reindex(_ page: Name, from old: [CompactID], to new: [CompactID]) {
        if new.isEmpty { pages.remove(page) } else if old.isEmpty { pages.insert(page) }
        counts.add(new.count - old.count, to: page.user)
        recount(from: old, to: new)
        let (before, after): (Age, Age) = (Age(page, old), Age(page, new))
        if before == after { return }
        ages.remove(before)
        if !new.isEmpty { ages.insert(after) }
        let first: Age? = ages.first(skipping: { $0.page.user < page.user })
        oldestHolders.set(first?.page.user == page.user ? first?.expiryTime : nil, of: page.user)
    }

    /// Most changes of a page concern one id.
    private func recount(from old: [CompactID], to new: [CompactID]) {
        let common: Int = min(old.count, new.count)
        var (head, tail): (Int, Int) = (0, 0)
        while head < common && old[head] == new[head] { head += 1 }
        while head + tail < common && old[old.count - 1 - tail] == new[new.count - 1 - tail] { tail += 1 }
        for id in old[head..<old.count - tail] {
            census.add(-CompactIDStore.idBytesMax, slot: id.slot, expiryTime: id.expiryTime)
        }
        for id in new[head..<new.count - tail] { census.add(CompactIDStore.idBytesMax, slot: id.slot, expiryTime: id.expiryTime) }
    }

    func loaded(_ page: StoredKey) { reindex(Name(page.key.dropFirst(1)), from: [], to: CompactID.decode(page.bytes)) }

    func willExpire(_ page: StoredKey) { reindex(Name(page.key.dropFirst(1)), from: CompactID.decode(page.bytes), to: []) }
}

extension CompactIDStore {
    func checkInvariants(_ execution: Execution) {
        let fresh: CompactIDStore = CompactIDStore()
        execution.system.forEachEntry { (entry: StoredKey) in
            if entry.key[0] != SystemKeyKind.onceIDPage.rawValue { return }
            let (name, ids): (Name, [CompactID]) = (Name(entry.key.dropFirst(1)), CompactID.decode(entry.bytes))
            check(!ids.isEmpty && ids.count <= CompactIDStore.pageSizes.upperBound, "a page is neither empty nor too large")
            check(entry.expiryTime == ids.map(\.expiryTime).max(), "a page expires with its newest id")
            check(ids.allSatisfy { page(of: name.user, for: $0.hash) == name }, "a lookup finds each id's page")
            check(
                zip(ids, ids.dropFirst()).allSatisfy { $0.hash <= $1.hash && !$0.hasName(of: $1) },
                "a page has each id once, in order")
            fresh.loaded(entry)
        }
        check(pages.elementsEqual(fresh.pages) && ages.elementsEqual(fresh.ages), "exactly the stored pages are indexed")
        check(counts == fresh.counts, "each user's compact ids are counted")
        check(oldestHolders == fresh.oldestHolders && census == fresh.census, "the compact ids' ages and slots are counted")
    }
}

extension CompactIDStore.Name {
    init(_ key: ByteView) { self.init(user: key.integer(at: 0, as: UInt64.self), bound: key.integer(at: 8, as: UInt64.self)) }
}

struct CompactIDSystemTable: SystemTable {
    static let kind: SystemKeyKind = .onceIDPage
    static let expiryRule: SystemTables.ExpiryRule = .all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard key.count == CompactIDStore.Name.byteCount, !value.isEmpty, value.count % CompactID.byteCount == 0 else {
            return false
        }
        let hashes: [UInt64] = CompactID.decode(value).map { $0.hash } + [CompactIDStore.Name(key).bound]
        return zip(hashes, hashes.dropFirst()).allSatisfy { $0 <= $1 }
    }
}
