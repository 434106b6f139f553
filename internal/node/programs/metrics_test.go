package programs

import (
	"testing"
	"time"

	"pgha/internal/base/procstat"
)

func TestCPUCounterIsMonotonicPerProcess(t *testing.T) {
	s := cpuCounter{}
	for _, c := range []struct {
		name    string
		pid     int
		started uint64
		cpu     int
		want    int
	}{
		{"first", 7, 100, 5, 5}, {"more", 7, 100, 9, 9}, {"a child has just ended", 7, 100, 8, 9},
		{"another process of that number", 7, 200, 1, 1}, {"another process", 8, 200, 0, 0},
	} {
		s = s.update(c.pid, procstat.Usage{Started: c.started, CPU: time.Duration(c.cpu)})
		if int(s.cpu) != c.want {
			t.Errorf("%s: %d, want %d", c.name, s.cpu, c.want)
		}
	}
}
