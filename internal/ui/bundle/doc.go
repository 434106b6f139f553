// Package bundle builds the support archive of pgha report, for diagnosing a cluster without access to its hosts.
//
// Invariants:
//
//   - A failure to collect an item never blocks the rest; the index lists each missing item and the reason.
//   - Each node redacts the secrets that it knows before sending its node archive, and the assembling node redacts again. Key
//     files are never collected.
//   - Of PostgreSQL's log, only the fields and texts on an allow list are kept.
//   - Every file and node archive has a size limit, and so has the report. An oversized log keeps its tail.
package bundle
