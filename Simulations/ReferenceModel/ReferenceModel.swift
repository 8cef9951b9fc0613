// ReferenceModel: what Coracle's clients must see, written as plainly as possible.
//
// The module imports nothing, so it shares no code with the product. It is slow on purpose: values are arrays and dictionaries of
// strings, and a `Model` is a value that is copied to keep earlier states.
//
// The simulator feeds the committed log to `LogDecoder`, and the decoded entries to `Model.apply`. That yields the `Output`s that
// each connection must receive. A `Session` models what a node decides without the log: it says which `StoreOperation`, if any, a
// command becomes. The simulator's `Conversation` compares both with the replies that a client really gets.
//
// Clients that are compared with the model keep to `Model.databases`. All arguments are ASCII text.
