//go:build integration || full

package postgres

import (
	"errors"
	"testing"
)

func TestRunTwice(t *testing.T) {
	s := emptyServer(t)
	w := watch(t, s.config(t))
	w.waitKind(t, Gone)
	if err := w.Run(t.Context()); !errors.Is(err, ErrRunning) {
		t.Errorf("a second Run: %v", err)
	}
	w.waitKind(t, Gone)
}
