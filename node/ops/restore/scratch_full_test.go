//go:build full

package restore

import (
	"context"
	"errors"
	"testing"

	"pgha/pgbackrest"
)

// TestScratchCutOff ends a copy on its way: by who has asked for it, and by a daemon that
// finds it.
func TestScratchCutOff(t *testing.T) {
	s := newSite(t)
	must(t, s.engine.Backup(t.Context(), 1, true, nil))
	p := s.place()
	interrupted := errors.New("interrupted")
	for name, cut := range map[string]func(context.CancelCauseFunc){
		"by who has asked": func(cancel context.CancelCauseFunc) { cancel(interrupted) },
		"by another daemon": func(context.CancelCauseFunc) {
			if pids, err := processes(p.data()); len(pids) == 0 || err != nil {
				t.Errorf("the copy on its way is not found: %v", err)
			}
			must(t, endAll(t.Context(), p.data()))
		},
	} {
		ctx, cancel := context.WithCancelCause(t.Context())
		begun := false
		_, err := p.make(ctx, s.engine, pgbackrest.Restore{Repo: 1}, false, hears{copied: func(float64) {
			if !begun {
				begun = true
				cut(cancel)
			}
		}})
		if err == nil || !begun {
			t.Errorf("%s: the copy was made all the same", name)
		}
		cancel(nil)
		gone(t, name, p)
	}
}
