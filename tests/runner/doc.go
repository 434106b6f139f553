// Command runner runs go test commands concurrently and keeps their output readable: one line for
// a test that passes, the whole output of one that fails. The summary lists times and repeats all
// failures and skips, so the end of a long log is enough.
//
//	runner JOB [+ JOB]...
//	JOB = [-retry] LOG COMMAND... -- PACKAGE...
//
// COMMAND is go test with its flags. LOG receives its complete output. With -exec tests/cputime.sh in
// COMMAND, the summary also has the CPU time of each package.
//
// With -retry, each failed top-level test of the job runs once more, alone, after all commands have ended.
// A test that passes then is reported as FLAKY and does not fail the run. Safety violations
// (see package safety), data races and panics are never retried.
package main
