package postgres

import "testing"

// BenchmarkProveGone measures the case without a PID file: two scans of all processes.
func BenchmarkProveGone(b *testing.B) {
	dir := b.TempDir()
	for b.Loop() {
		if gone, err := ProveGone(dir); err != nil || !gone {
			b.Fatal(gone, err)
		}
	}
}
