// Package smoke takes a real cluster through pgha's main job in make test: installation, switchover,
// backup and restore. The tests assert results and never durations. TestFailover in tests/suites/faults completes the set.
package smoke
