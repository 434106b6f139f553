// Package core takes a real cluster through pgha's main job in make test: installation, switchover,
// backup and restore. The tests assert results and never durations. TestFailover in tests/faults and
// TestReleased in tests/upgrade complete the set.
package core
