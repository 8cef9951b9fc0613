// Forms: the encodings in which values are stored, for the simulator, the fuzzer, kvdiff and the tests.
//
// - `FormBoundaries`: the sizes at which values change their encoding. Generators create values on both sides of them.
// - `FormSurvey`: finds the encodings (`StoredForm`) that a state has. `FormCounts` reports those that a run never reached.
// - `StateMachine.readBack`: encodes a state, loads it again, and compares the two.
