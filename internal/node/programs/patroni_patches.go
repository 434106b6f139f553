package programs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// unfitTTL is how long a failed check counts. Its cause may lie outside Patroni's package, as in a half-installed library.
const unfitTTL = time.Minute

// patroniCheck describes the last check of the installed Patroni.
type patroniCheck struct {
	mu          sync.Mutex // held during a check, so that an earlier result cannot replace a later one
	stamp       string
	wasOutdated bool
	wasFailing  bool
	at          time.Time
}

// patroniStamp changes whenever Patroni is installed. The version covers an installation without dpkg.
func (m *Manager) patroniStamp() string {
	stamps := fileStamps{}
	for _, path := range patroniFiles {
		stamps.add(path)
	}
	return fmt.Sprint(m.PatroniVersion(), stamps)
}

// isPatroniOutdated also notices a new Python, and a package that changed while no daemon ran.
func (m *Manager) isPatroniOutdated() bool {
	return len(scanPendingRestarts([]runningProcess{patroniProcess(m.Patroni.Status())})) > 0
}

// isFailingToImport reports whether Patroni's latest finished start has failed at an import. The check then names the module. Its
// log has the same line, but the user postgres can write there, so no command for root is taken from it.
func isFailingToImport(st supervisor.Status, now time.Time) bool {
	const importTime = 10 * time.Second
	hasPassedImports := st.PID != 0 && now.Sub(st.StartedAt) > importTime
	return st.LastExit != nil && st.LastExit.Code == patroni.ImportFailed && !hasPassedImports
}

// CheckChangedPatroni updates the condition of [Manager.CheckPatroni] if it may have changed. A check costs a CPU second.
func (m *Manager) CheckChangedPatroni(ctx context.Context) {
	last := &m.patroniCheck
	last.mu.Lock()
	defer last.mu.Unlock()
	isOutdated := m.isPatroniOutdated()
	isFailing := isFailingToImport(m.Patroni.Status(), time.Now())
	hasChanged := m.patroniStamp() != last.stamp || isOutdated && !last.wasOutdated || isFailing != last.wasFailing
	hasExpired := m.n.Conditions().Has(api.CodePatroniUnfit) && time.Since(last.at) > unfitTTL
	last.wasOutdated, last.wasFailing = isOutdated, isFailing
	if hasChanged || hasExpired {
		last.stamp = "" // a check that cannot finish is repeated
		_ = m.checkPatroni(ctx)
	}
}

// CheckPatroni returns an error if the installed Patroni would not start under the launcher. A caller that is about to stop the
// running Patroni must then leave it running. A failure stays visible as a condition until a check passes.
func (m *Manager) CheckPatroni(ctx context.Context) error {
	m.patroniCheck.mu.Lock()
	defer m.patroniCheck.mu.Unlock()
	return m.checkPatroni(ctx)
}

func (m *Manager) checkPatroni(ctx context.Context) error {
	stamp := m.patroniStamp()
	path, args, err := m.patroniCommand("--version")
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	cmd := m.DatabaseCommand(limited, path, args...)
	// Without the socket, the launcher writes no report over that of the running Patroni.
	cmd.Env = slices.DeleteFunc(m.patroniSpec(path, args).Env, func(v string) bool { return strings.HasPrefix(v, "PGHA_SOCKET=") })
	err = patroni.CheckPatches(cmd)
	if limited.Err() != nil {
		return fmt.Errorf("check the installed Patroni: %w", context.Cause(limited))
	}
	if cause, command := remedy.Split(err); apt.MakeRunnable(command) != command {
		err = remedy.With(errors.New(cause), apt.MakeRunnable(command))
	}
	m.patroniCheck.stamp, m.patroniCheck.at = stamp, time.Now()
	const advice = "before this host or its Patroni restarts, install the previous version of the package patroni or upgrade pgha; " +
		"then pgha upgrade postgres --no-download"
	m.n.RecordCondition(api.Condition{Code: api.CodePatroniUnfit, Remedy: advice}, err)
	if err != nil {
		cause, command := remedy.Split(err)
		return cluster.Errorf(cluster.CodeConflict, "the Patroni that is installed on %s would not start, so the old one keeps running (%s): %s",
			m.n.Config.Name, cause, cmp.Or(command, advice))
	}
	return nil
}

// reportSkippedPatches raises a condition while Patroni runs without some of its optional patches.
func (m *Manager) reportSkippedPatches() {
	var err error
	if names := patroni.SkippedPatches(m.n.Paths.PostgresSocket()); len(names) > 0 {
		err = fmt.Errorf("this version runs without %s, which is safe but may be slower", strings.Join(names, ", "))
	}
	const advice = "upgrade pgha, or install the previous version of the package patroni; pgha logs patroni has the details"
	m.n.RecordCondition(api.Condition{Code: api.CodePatroniPatches, Remedy: advice}, err)
}

// ReportUntestedPatroni adds the installed version of Patroni to a report, if it is untested.
func ReportUntestedPatroni(_ context.Context, r *api.Report) {
	if v, err := patroni.ModuleVersion(); err == nil && v.IsUntested() {
		r.UntestedPatroni = v.String()
	}
}
