package backuptest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/pg/pgbackrest"
)

var ErrNoAnswer = errors.New("no answer")

// Engine is an in-memory Engine.
type Engine struct {
	Backups   []pgbackrest.Backup
	Count     int
	RepoErr   error
	BackupErr error
	Release   chan struct{} // if set, Backup blocks on it
	Started   chan struct{} // signalled when Backup blocks
}

func (e *Engine) Info(context.Context) (pgbackrest.Info, error) {
	// Another repository has a backup too.
	other := pgbackrest.Backup{Label: "other", Repo: 1, Full: true}
	return pgbackrest.Info{Repos: []pgbackrest.RepoInfo{{Number: 1}, {Number: 3, Problem: e.RepoErr}},
		Backups: append([]pgbackrest.Backup{other}, e.Backups...)}, nil
}

func (e *Engine) Backup(_ context.Context, repo int, full bool, progress pgbackrest.Progress) error {
	progress(0.25)
	if e.Release != nil {
		e.Started <- struct{}{}
		<-e.Release
	}
	if e.BackupErr != nil {
		return e.BackupErr
	}
	b := pgbackrest.Backup{Label: fmt.Sprintf("%d%v", e.Count, full), Repo: repo, Full: full, StoredSize: 100}
	e.Count++
	e.Backups = append(e.Backups, b)
	return nil
}

func (e *Engine) Remove(_ context.Context, _ int, label string) error {
	if e.Backups[0].Label != label {
		return errors.New("not the oldest")
	}
	e.Backups = e.Backups[1:]
	return nil
}

// ArchiveRead stands for the work of listing an archive.
type ArchiveRead func(context.Context) (pgbackrest.Archive, error)

func ReadAtOnce(a pgbackrest.Archive) ArchiveRead {
	return func(context.Context) (pgbackrest.Archive, error) { return a, nil }
}

// ReadForAnHour reports progress meanwhile.
func ReadForAnHour(a pgbackrest.Archive) ArchiveRead {
	return func(ctx context.Context) (pgbackrest.Archive, error) {
		for end := time.Now().Add(time.Hour); time.Now().Before(end) && poll.Sleep(ctx, 10*time.Second); {
			stall.Advance(ctx)
		}
		return a, context.Cause(ctx)
	}
}

func ReadForever(ctx context.Context) (pgbackrest.Archive, error) {
	<-ctx.Done()
	return pgbackrest.Archive{}, context.Cause(ctx)
}

func FailToRead(context.Context) (pgbackrest.Archive, error) {
	return pgbackrest.Archive{}, ErrNoAnswer
}
