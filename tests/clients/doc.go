// Package clients runs one small application for each supported driver against a cluster in a lab, and reports how each of them gets
// through a fault. tests/ordinary asserts that they recover, and tests/bench measures how long they take.
//
// An application (see testdata) loads its libraries, prints "ready" and waits for a line on its standard input, so that the start of
// an interpreter is no part of a measurement. It then copies a row with an interval, a date and a timestamp through its driver's types.
// After that it inserts four rows a second, every second one in an explicit transaction, and prints "ack NUMBER" for each commit. Any
// other output counts as an error.
//
// Invariants:
//
//   - An application gets the output of pgha db url unedited, and has no timeout or driver setting of its own. If one fails, the fix
//     belongs in internal/pg/drivers.
//   - Acknowledged writes and copied values are checked in the database, not by the application that wrote them.
package clients
