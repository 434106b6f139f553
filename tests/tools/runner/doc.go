// Command runner selects the tests of a tier, runs go test commands concurrently and keeps their output readable: one line for
// a test that passes, the whole output of one that fails. The summary lists times and repeats all
// failures and skips, so the end of a long log is enough.
//
//	runner -tier NAME [-only SUITES] [-except SUITES] [-lanes N] [-n] COMMAND...
//	runner -scenario TEST[/SUBTEST] [-n] COMMAND...
//	runner -scenario TEST[/SUBTEST] -level
//
// It runs in the top directory of the repository. COMMAND is go test with the flags that all jobs share; tiers.go defines the jobs.
// Each job writes its complete output to a log in bin. With -exec tests/tools/cputime.sh in COMMAND, the summary also has the CPU time of
// each package.
//
// In a job with a retry, each failed top-level test runs once more, alone, after all commands have ended.
// A test that passes then is reported as FLAKY and does not fail the run. Safety violations
// (see package safety), data races and panics are never retried.
package main
