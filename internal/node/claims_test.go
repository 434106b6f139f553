package node

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/config"
)

func newClaimant() *Node {
	return New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), Deps{})
}

func TestOnlyScratchIsGivenUp(t *testing.T) {
	dirs := []string{t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		n := newClaimant()
		restore := n.Claim(api.Claim{What: "the restore", Reads: true, Dirs: dirs})
		preview := n.Claim(api.Claim{What: "the preview", Reads: true, Scratch: true, Dirs: dirs})
		backup := n.Claim(api.Claim{What: "the backup", Scratch: true, Dirs: dirs})
		if all := n.ScratchOn(dirs[0]); len(all) != 2 || all[0].What != "the backup" || len(n.ScratchOn("/proc")) > 0 {
			t.Errorf("scratch work: %v", all)
		}
		backup.Release()
		work := preview.Bind(t.Context())
		for _, c := range append(n.Claims(), n.Claims()...) {
			n.GiveUp(t.Context(), c)
		}
		<-work.Done()
		if err := preview.Explain(work.Err()); !strings.Contains(err.Error(), "the preview on n1 was given up") || restore.Err() != nil {
			t.Errorf("the preview ended with %v, and the restore with %v", err, restore.Err())
		}
		if len(n.events.pending) != 1 || len(n.Claims()) != 2 {
			t.Errorf("before the cleanup: events %v, claims %v", n.events.pending, n.Claims())
		}
		<-time.After(giveUpTimeout)
		if len(n.Claims()) != 1 {
			t.Errorf("a cleanup that hangs still counts: %v", n.Claims())
		}
	})
}

func TestReaderAwaitsDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newClaimant()
		time.AfterFunc(time.Hour, n.Claim(api.Claim{Deletes: true}).Release)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := n.AwaitDeletions(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("during the deletion: %v", err)
		}
		if err := n.AwaitDeletions(t.Context()); err != nil || len(n.Claims()) > 0 {
			t.Errorf("%v, with the claims %v", err, n.Claims())
		}
	})
}

// A copy is admitted exactly if the disk guard would find the disk within the limit afterwards.
func TestAdmissionMatchesTheGuard(t *testing.T) {
	for _, total := range []uint64{500 << 20, 2 << 30, 64 << 30, 4 << 40} {
		for _, limit := range []diskuse.Level{diskuse.Roomy, diskuse.Low} {
			size, margin := total/4, diskuse.Space{Total: total}.Margin(limit)
			for _, left := range []uint64{0, margin - 1, margin, total / 2} {
				err := AdmitCopy(diskuse.Space{Free: size + left, Total: total}, size, limit)
				if level := (diskuse.Space{Free: left, Total: total}).Level(); (err == nil) != (level <= limit) {
					t.Errorf("%d of %d bytes are left, at level %d with the limit %d: %v", left, total, level, limit, err)
				}
			}
		}
	}
}
