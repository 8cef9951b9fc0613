// Search: the definitions of indexes, the query language, and the execution of a query (docs/internals/search.md).
//
// A result is defined by a scan: read each key into a `Document`, and let the `Matcher` decide. An `Index` only keeps those
// documents and narrows down the candidates, so both ways share the code that decides. The module reaches keys through a
// `DocumentSource`, and knows no shard, user or log entry.
//
// Where to start reading:
// - `Schema/`: `IndexDefinition`, and the parser of FT.CREATE.
// - `Documents/`: `DocumentReader` turns a hash or a JSON document into a `Document`.
// - `Text/`: words, case folding and stemming. They use no table of the toolchain.
// - `Queries/`: `SearchRequest` has the options of FT.SEARCH, and `QueryParser` builds a `Query`.
// - `Indexing/`: `Index`, and `LocalIndexes`, which shares time and memory between the indexes.
// - `Results/`: `Searcher` produces one shard's `SearchResult`. Those of several shards are merged and written as a reply.
