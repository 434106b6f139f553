package databases

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/schedule"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgprogress"
)

// maxLauncherReport limits a message of the launcher, in bytes.
const maxLauncherReport = 1000

// dataDirJob reports files that would break a rewind or a copy from this node, and the state of this node's own rewind or copy.
func (m *Manager) dataDirJob(user pgdata.Reader) schedule.Job {
	var previous, deep []string
	var nextDeep time.Time
	run := func(ctx context.Context) error {
		m.relayLauncher(ctx)
		m.relayCheckpoint()
		dir := m.n.Config.Postgres.DataDir
		if start := time.Now(); start.After(nextDeep) {
			deep = user.Unreadable(dir, true)
			// A database may have millions of files.
			delay := max(time.Minute, 200*time.Since(start))
			if len(deep) > 0 {
				delay = 10 * time.Since(start)
			}
			nextDeep = time.Now().Add(delay)
		}
		found := slices.Concat(user.Unreadable(dir, false), deep)
		slices.Sort(found)
		found = slices.Compact(found)
		// pgha's own new files belong to root for a moment, so a finding must repeat.
		if len(found) == 0 || len(previous) > 0 {
			m.n.ProblemContext(ctx, api.CodeDataDirectory, pgdata.UnreadableError(found))
		}
		previous = found
		return nil
	}
	return schedule.Job{Name: "check the data directory", Every: 2 * time.Second, WaitFirst: true, Run: run}
}

// relayLauncher publishes the messages of report in assets/launcher/pgha_transfer.py.
func (m *Manager) relayLauncher(ctx context.Context) {
	var problem error
	if text := readLauncherReport(filepath.Join(m.n.Paths.PostgresSocket(), "patroni-problem")); text != "" {
		problem = patroni.LauncherProblemReason(text).Attach(errors.New(withSandboxRemedy(text)))
	}
	m.n.ProblemContext(ctx, api.CodeReplica, problem)
	event := filepath.Join(m.n.Paths.PostgresSocket(), "patroni-event")
	if text := readLauncherReport(event); text != "" && fsx.Remove(event) == nil {
		m.n.Event(api.EventRecovery, m.n.Config.Name, api.ActorPgha, "%s", text)
	}
}

// relayCheckpoint shows the launcher that the primary's checkpoint advances. A copy that waits for it would otherwise count as hung.
func (m *Manager) relayCheckpoint() {
	primary := m.n.Work(m.n.World().View.Leader)
	if m.n.Work(m.n.Config.Name).Kind != pgprogress.Transfer || primary.Kind != pgprogress.Checkpoint {
		return
	}
	path := filepath.Join(m.n.Paths.PostgresSocket(), "primary-checkpoint")
	if err := fsx.WriteFile(path, strconv.AppendUint(nil, primary.Steps, 10), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		m.n.Log.Warn("the copy may not wait for the primary's checkpoint", "err", err)
	}
}

// readLauncherReport returns one printable line, or "". The user postgres controls the file.
func readLauncherReport(path string) string {
	f, err := fsx.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	text, _ := io.ReadAll(io.LimitReader(f, maxLauncherReport)) // use a partial read too
	return strings.Join(strings.FieldsFunc(string(text), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) }), " ")
}
