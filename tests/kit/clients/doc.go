// Package clients runs one small application for each supported driver against a cluster in a lab, and reports how each of them gets
// through a fault. tests/suites/applications asserts that they recover, and tests/tools/bench measures how long they take.
//
// An application (see testdata) loads its libraries, prints "ready" and waits for a line on its standard input, so that the start of
// an interpreter is no part of a measurement. It then copies a row with an interval, a date and a timestamp through its driver's types.
// After that it inserts four rows a second, every second one in an explicit transaction, and prints "ack NUMBER" for each commit. Any
// other output counts as an error.
//
// If the first line is "serve", the application instead runs each further line, "NAME KIND SQL", concurrently on a connection of its own
// or of its pool. It prints "started NAME", and then "done NAME" or "failed NAME ERROR". It never retries. The kinds are:
//
//   - execute runs the statement.
//   - idle runs it before and after a pause, which lasts until the file "resume" exists.
//   - cursor reads the first of the query's 1,000 rows, pauses, and reads the others.
//   - send feeds 512 lines of 64 kB to a COPY. Only the drivers with TCP_USER_TIMEOUT have it.
//
// Invariants:
//
//   - An application gets the output of pgha db url unedited, and has no timeout or driver setting of its own. If one fails, the fix
//     belongs in internal/pg/drivers.
//   - All applications share one network namespace, and so the printed sysctls. A socket's own timers take precedence over these.
//   - Acknowledged writes and copied values are checked in the database, not by the application that wrote them.
package clients
