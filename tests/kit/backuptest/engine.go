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

// ErrNoAnswer is the error of a fake that does not answer.
var ErrNoAnswer = errors.New("no answer")

// Engine is an in-memory [repository.Engine] for the external repository.
type Engine struct {
	Backups   []pgbackrest.Backup
	Count     int
	RepoErr   error
	BackupErr error
	Release   chan struct{} // if set, Backup blocks on it
	Started   chan struct{} // signalled when Backup blocks
}

// Info lists the backups, and one of another repository.
func (e *Engine) Info(context.Context) (pgbackrest.Info, error) {
	// Another repository has a backup too.
	other := pgbackrest.Backup{Label: "other", Repo: 1, Full: true}
	return pgbackrest.Info{Repos: []pgbackrest.RepoInfo{{Number: 1}, {Number: 3, Problem: e.RepoErr}},
		Backups: append([]pgbackrest.Backup{other}, e.Backups...)}, nil
}

// Backup adds a backup of 100 bytes.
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

// Remove deletes the oldest backup, and refuses any other.
func (e *Engine) Remove(_ context.Context, _ int, label string) error {
	if e.Backups[0].Label != label {
		return errors.New("not the oldest")
	}
	e.Backups = e.Backups[1:]
	return nil
}

// ArchiveRead stands for the work of listing an archive.
type ArchiveRead func(context.Context) (pgbackrest.Archive, error)

// ReadAtOnce returns a without delay.
func ReadAtOnce(a pgbackrest.Archive) ArchiveRead {
	return func(context.Context) (pgbackrest.Archive, error) { return a, nil }
}

// ReadForAnHour returns a after an hour, and reports progress meanwhile.
func ReadForAnHour(a pgbackrest.Archive) ArchiveRead {
	return func(ctx context.Context) (pgbackrest.Archive, error) {
		for end := time.Now().Add(time.Hour); time.Now().Before(end) && poll.Sleep(ctx, 10*time.Second); {
			stall.Advance(ctx)
		}
		return a, context.Cause(ctx)
	}
}

// ReadForever makes no progress until ctx is done.
func ReadForever(ctx context.Context) (pgbackrest.Archive, error) {
	<-ctx.Done()
	return pgbackrest.Archive{}, context.Cause(ctx)
}

// FailToRead returns [ErrNoAnswer].
func FailToRead(context.Context) (pgbackrest.Archive, error) {
	return pgbackrest.Archive{}, ErrNoAnswer
}
