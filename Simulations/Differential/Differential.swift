// Differential testing: compares Coracle with a real Redis, reply by reply.
//
// A seed and a number determine a sequence of commands (Generation/, Shapes/). All command families share a few keys, and
// arguments are valid, nearly valid or invalid. The sequence runs on two *subjects* (Run/): first on the *peer*, a redis-server,
// and then on Coracle. The replies are compared byte for byte, except where Redis guarantees less (Tolerance.swift). Each
// intended difference has a named rule (KnownDifferences.swift). docs/reference/differences.md documents both. Any other one
// ends the run, and the sequence is shrunk while it still shows that difference.
//
// This module generates commands and compares replies. It opens no socket, starts no process and reads no clock; the program
// kvdiff supplies the subjects that do. The same seed gives the same sequence on every machine.
//
// Start reading at CommandSequence.swift, then PairRun.swift. A *shape* generates the arguments of one command. A new command
// family needs one file in Shapes/ and a line in ShapeTable.swift. A test fails for every command that has neither a shape nor an
// exclusion.
