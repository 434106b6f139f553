// Command bench measures the effect of faults on clients, for pgha and for the distribution's stock Patroni, etcd and HAProxy,
// configured as their documentation describes. Each cluster has its own lab with identical hosts and clients, and they take turns
// for each fault. Each run becomes a JSON line in results, from which docs/BENCHMARKS.md is generated. ROWS=stress covers only
// pgha: it slows down disks, CPU or network and counts each profile's false alarms. ROWS=busy repeats the main faults with a
// large database under load. ROWS=clients measures the applications of tests/clients.
//
// Invariants:
//
//   - Every figure in the generated part of the page comes from a line in results; a test checks this.
//   - No run is repeated or dropped for its result. The command writes all results, and then fails if pgha has missed a headline.
//   - Each run is saved immediately, so an interrupted benchmark of the same binary resumes.
//   - A failed run is retried once at the end and does not stop the others.
//   - Results of fewer than three runs, or with PROFILE, are printed but not written. ROWS=quiet needs only one run.
//
// ROWS selects the scenarios, RUNS the repetitions, SYSTEMS the systems ("pgha", "stock"), and SIZE the large database's size in
// GB. PGHA_BIN is the binary and PROFILE its profile. KEEP=1 keeps host logs and client histories. The command needs root and the
// packages that make bench installs.
package main
