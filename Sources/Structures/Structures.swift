// Structures: the data structures behind lists, sets, sorted sets, hashes, streams and HyperLogLogs, and the value for a JSON document.
//
// It knows no key, keyspace, command or log entry. Order and encoding depend only on the operations, the `CollectionLimits` and the
// seed that the caller passes, so they are the same on every replica.
//
// Where to start reading:
// - `Page`: the reference-counted allocation that everything is built from. Writers copy shared pages, so a copy of a collection
//   takes constant time.
// - `PackedList` and `IntegerSet`: the compact encodings, in one page each. `PageImage` is a small one without its page.
// - `CountedTree`: a B-tree of pages with ranks. `ChunkedList`, `KeyedTree` and `StreamTree` build on it, and `ByteStringTable`
//   and `OrderedTable` on `KeyedTree`.
// - `CollectionValue` (`Values/`): one class for each type, which chooses between the encodings.
// - `SortedSetCollector`: builds a whole sorted set at once.
// - `ValueJournal`: how a value reports its changes while it is copied.
//
// What other modules call for each element is `@inlinable` (docs/decisions/0058-modules-side-by-side.md).
