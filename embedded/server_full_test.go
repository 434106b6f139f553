//go:build full

package embedded

import (
	"log/slog"
	"strings"
	"sync"
	"testing"
)

type lineRecorder struct {
	mu    sync.Mutex
	lines []string
}

func (l *lineRecorder) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(p))
	return len(p), nil
}

func TestStartAndStopLogNoWarning(t *testing.T) {
	cfg, _ := singleMemberConfig(t)
	var got lineRecorder
	cfg.Log = slog.New(slog.NewTextHandler(&got, nil))
	for range 2 {
		mustStart(t, cfg).Stop()
	}
	got.mu.Lock()
	defer got.mu.Unlock()
	for _, line := range got.lines {
		if strings.Contains(line, "took too long") || strings.Contains(line, "slow ") {
			continue // expected on a busy machine
		}
		if strings.Contains(line, "cannot campaign at term") {
			continue // raft's election timer fired before the member had applied its log
		}
		if !strings.Contains(line, "level=INFO") || !strings.Contains(line, "component=etcd") {
			t.Error(line)
		}
	}
	if len(got.lines) == 0 {
		t.Error("nothing was logged")
	}
}
