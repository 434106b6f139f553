// Command bench measures the effect of faults on clients, for pgha and for the distribution's stock Patroni, etcd and HAProxy,
// configured as their documentation describes and with their shortest timers. Each cluster has its own lab with identical hosts and
// clients. Each run becomes a JSON line in results, from which docs/design/BENCHMARKS.md is generated. That page lists the groups
// of rows.
//
// Invariants:
//
//   - Every figure in the generated part of the page comes from a line in results; a test checks this.
//   - No run is repeated or dropped for its result. The command fails if pgha has broken a guarantee, or if a figure has regressed.
//     A regression is printed but not written.
//   - Each run is saved immediately, so an interrupted benchmark of the same binary resumes.
//   - A failed run is retried once at the end and does not stop the others.
//   - Results of fewer than three runs, or with PROFILE, are printed but not written. For ROWS=stress, PROFILE selects a column.
//     The group cloud needs only one run.
//   - All results on the page are of one build and one machine. Others are printed but not written.
//
// ROWS selects the scenarios, RUNS the repetitions, and SYSTEMS the systems ("pgha", "stock", "tuned"). PGHA_BIN is the binary and
// PROFILE its profile. KEEP=1 keeps host logs and client histories. The command needs root and the packages that make bench installs.
package main
