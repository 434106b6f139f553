package programs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// unfitTTL is how long a failed check counts. Its cause may lie outside Patroni's package, as in a half-installed library.
const unfitTTL = time.Minute

// patroniCheck describes the last check of the installed Patroni.
type patroniCheck struct {
	mu          sync.Mutex // held during a check, so that an earlier result cannot replace a later one
	stamp       string
	wasOutdated bool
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

// CheckChangedPatroni updates the condition of [Manager.CheckPatroni] if it may have changed. A check costs a CPU second.
func (m *Manager) CheckChangedPatroni(ctx context.Context) {
	last := &m.patroniCheck
	last.mu.Lock()
	defer last.mu.Unlock()
	isOutdated := m.isPatroniOutdated()
	hasChanged := m.patroniStamp() != last.stamp || isOutdated && !last.wasOutdated
	hasExpired := m.n.Conditions().Has(api.CodePatroniUnfit) && time.Since(last.at) > unfitTTL
	last.wasOutdated = isOutdated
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
	m.patroniCheck.stamp, m.patroniCheck.at = stamp, time.Now()
	const remedy = "before this host or its Patroni restarts, install the previous version of the package patroni or upgrade pgha; " +
		"then pgha upgrade postgres --no-download"
	m.n.RecordCondition(api.Condition{Code: api.CodePatroniUnfit, Remedy: remedy}, err)
	if err != nil {
		return cluster.Errorf(cluster.CodeConflict, "the Patroni that is installed on %s would not start, so the old one keeps running (%v): %s",
			m.n.Config.Name, err, remedy)
	}
	return nil
}

// reportSkippedPatches raises a condition while Patroni runs without some of its optional patches.
func (m *Manager) reportSkippedPatches() {
	var err error
	if names := patroni.SkippedPatches(m.n.Paths.PostgresSocket()); len(names) > 0 {
		err = fmt.Errorf("this version runs without %s, which is safe but may be slower", strings.Join(names, ", "))
	}
	const remedy = "upgrade pgha, or install the previous version of the package patroni; pgha logs patroni has the details"
	m.n.RecordCondition(api.Condition{Code: api.CodePatroniPatches, Remedy: remedy}, err)
}

// ReportUntestedPatroni adds the installed version of Patroni to a report, if it is untested.
func ReportUntestedPatroni(_ context.Context, r *api.Report) {
	if v, err := patroni.ModuleVersion(); err == nil && v.IsUntested() {
		r.UntestedPatroni = v.String()
	}
}
