package localrepo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"pgha/internal/base/age"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// refillRepos copies the missed WAL to a repository that has room again.
func (m *Maintainer) refillRepos(ctx context.Context, v settings.Stored) error {
	for _, name := range v.RepoNodes() {
		if !m.repos.Room.HasMissedWAL(name) || !m.repos.ReceivesWAL(v, name) {
			continue
		}
		m.repos.Room.ForgetMissedWAL(name)
		if err := m.reinstateRepo(ctx, v, name); err != nil {
			return fmt.Errorf("%s has room for backups again: %w", name, err)
		}
	}
	return nil
}

// reinstateRepo resumes archiving to a node and then copies the WAL that it missed.
func (m *Maintainer) reinstateRepo(ctx context.Context, v settings.Stored, name string) error {
	if err := m.repos.PrepareLocalRepo(ctx, v, name); err != nil {
		return err
	}
	if _, err := m.repos.WriteConfig(m.n.Paths.BackupConf(), v, nil); err != nil {
		return err
	}
	if m.repos.LacksRoom(v, name) {
		return nil // refillRepos continues when it has room
	}
	copied, err := m.BackfillWAL(ctx, v, v.RepoNumber(name))
	if err != nil {
		return fmt.Errorf("copy missed WAL to %s: %w", name, err) // a full backup closes the gap
	}
	m.n.ResolvedEvent(name, "%s holds backups again and received %d missed WAL files", name, copied)
	return nil
}

// decideMissingWAL returns the files that src has and dst lacks: the history files, and then the segments, oldest first. backups are
// those of dst. WAL before the oldest of them is useless there and omitted.
func decideMissingWAL(src, dst pgbackrest.Archive, backups []pgbackrest.Backup) []string {
	if len(backups) == 0 {
		return nil
	}
	var segments []wal.Segment
	for segment := range src.Segments {
		if _, isStored := dst.Segments[segment]; !isStored && segment.Compare(backups[0].From) >= 0 {
			segments = append(segments, segment)
		}
	}
	slices.SortFunc(segments, wal.Segment.Compare)
	var out []string
	for timeline := range src.Forks {
		if _, isStored := dst.Forks[timeline]; !isStored {
			out = append(out, wal.HistoryName(timeline))
		}
	}
	for _, segment := range segments {
		out = append(out, segment.String())
	}
	return out
}

// BackfillWAL copies missing WAL from one local repository to the other. to is the number of the receiving repository.
func (m *Maintainer) BackfillWAL(ctx context.Context, v settings.Stored, to int) (copied int, err error) {
	r := m.repos.Runner(m.n.Paths.BackupConf())
	info, err := r.Info(ctx)
	if err != nil {
		return 0, err
	}
	backups := slices.DeleteFunc(info.Backups, func(backup pgbackrest.Backup) bool { return backup.Repo != to })
	if len(backups) == 0 {
		return 0, nil // a full backup follows, and no earlier WAL is useful
	}
	newest := backups[len(backups)-1]
	if majorChangedAt := age.Credible(m.n.World().MajorChangedAt, dates.Now(m.n)); majorChangedAt.After(newest.Stop) {
		return 0, nil // a full backup follows; WAL of a former major version would be rejected
	}
	id, targetNode := newest.Archive, v.Disks[to-1]
	dst, err := r.Archive(ctx, to, id)
	if err != nil {
		return 0, err
	}
	dir := filepath.Join(m.n.Paths.BackupRun(), "missed")
	u := m.repos.User()
	if err := errors.Join(fsx.RemoveAll(dir), fsx.NewDir(dir, 0o700, int(u.Uid), int(u.Gid))); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, fsx.RemoveAll(dir)) }()
	file := m.n.Paths.BackupConf() + ".missed"
	target, err := m.repos.SingleRepoRunner(file, v, to)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.Remove(file)) }()
	for _, from := range info.Repos {
		if from.Number == to || from.Problem != nil {
			continue
		}
		src, err := r.Archive(ctx, from.Number, id)
		if err != nil {
			return copied, err
		}
		for _, name := range decideMissingWAL(src, dst, backups) {
			if m.repos.Room.Level(targetNode) == diskuse.AboutToFill || m.repos.LacksRoom(v, targetNode) {
				return copied, errors.New("its disk is nearly full")
			}
			path := filepath.Join(dir, name)
			if err := errors.Join(r.Get(ctx, from.Number, name, path), target.Push(ctx, path), fsx.Remove(path)); err != nil {
				return copied, err
			}
			copied++
		}
	}
	return copied, nil
}
