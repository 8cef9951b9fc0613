// JSON: documents, their formats, paths, and the operations of the JSON.* commands (docs/internals/json.md).
//
// It knows no key, command or log entry. Results, errors and the work that is counted depend only on a document's content and the
// arguments, never on the layout of its pages, so they are the same on every replica.
//
// Where to start reading:
// - `JSONDocument`: a value that is copied in constant time. `Operations/` has its changes, which happen completely or not at
//   all.
// - `JSONNode`: an unowned view of one value in a document.
// - `JSONContext`: the limits of one command, and the work that it has done.
// - `Storage/`: the encoding of values (`Tag`), the immutable pages that hold them (`JSONPage`), and the code that builds new
//   ones.
// - `Formats/`: JSON text, CBOR and the stored encoding. All readers feed a `DocumentBuilder`.
// - `Paths/`: `JSONPath`, its evaluation, and regular expressions.
// - `Copying/`: copies a document in steps while it changes (`JSONSplice`, `JSONCopyCursor`).
//
// `DocumentValue` in `Structures` makes a document the value of a key.
