// Command bench measures what clients see of a fault, with pgha and with the same
// parts as the distribution ships them: Patroni, etcd and HAProxy, set up as their
// documentation says. Both clusters run in one lab each, with the same hosts and
// the same clients, and take turns with each fault. What was measured goes to
// results, a line of JSON for each run, and from there to docs/BENCHMARKS.md.
// ROWS=stress is about pgha alone: it takes nothing away, but makes disks, the
// processor or the network slow, and counts the false alarms of each profile.
//
// Invariants:
//
//   - Every figure of the page's measured part comes from a line in results, and a
//     test says so.
//   - Nothing passes or fails by its time. A commit that is lost and a second
//     primary are counted like everything else, and shown.
//   - A run that is done is kept at once: an interrupted measurement goes on where
//     it was, if it is of the same program.
//   - A run that fails is tried once more at the end, and the others go on.
//   - The results of one or two runs, or with PROFILE, are printed, and not written.
//
// ROWS names what to measure, RUNS how often, SYSTEMS of which ("pgha", "stock"), and
// SIZE the GB of the large database; PGHA_BIN is the program, PROFILE its profile. KEEP=1 keeps the logs
// of all hosts and what each client saw. It needs root, and the packages that the
// target bench of the Makefile installs.
package main
