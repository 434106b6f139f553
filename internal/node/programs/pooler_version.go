package programs

import (
	"context"
	"regexp"
	"time"

	"pgha/internal/base/apt"
	"pgha/internal/base/run"
	"pgha/internal/node"
	"pgha/internal/pg/pgbouncer"
)

// PoolerVersionTask returns a data node's [ExpectedPoolerVersion], or the version that runs there.
var PoolerVersionTask = node.Task[node.None, string]{Name: "pooler-version", Timeout: 10 * time.Second}

// upstreamVersionPattern finds 1.24.1 in the output of pgbouncer --version, and in a package's version.
var upstreamVersionPattern = regexp.MustCompile(`\d+(\.\d+)+`)

// ExpectedPoolerVersion returns the version of the PgBouncer that is installed, or else that apt would install. It is "" if unknown.
func ExpectedPoolerVersion(ctx context.Context) string {
	if version, err := installedPoolerVersion(ctx); err == nil {
		return version
	}
	candidates, _ := apt.Candidates(ctx, "pgbouncer") // empty without apt
	return upstreamVersionPattern.FindString(candidates["pgbouncer"].Available)
}

func installedPoolerVersion(ctx context.Context) (string, error) {
	out, err := run.Output(ctx, poolerBin, "--version")
	return upstreamVersionPattern.FindString(out), err
}

// poolerVersion prefers the running PgBouncer to the installed one, which can be newer.
func (m *Manager) poolerVersion(ctx context.Context) (string, error) {
	probeCtx, cancel := context.WithTimeout(ctx, poolerProbeTimeout)
	defer cancel()
	if version, err := m.PoolerConsole().Version(probeCtx); err == nil {
		return version, nil
	}
	return installedPoolerVersion(ctx)
}

// reportPoolerVersion serves PoolerVersionTask.
func (m *Manager) reportPoolerVersion(ctx context.Context, _ node.None) (string, error) {
	if version, err := m.poolerVersion(ctx); err == nil {
		return version, nil
	}
	return ExpectedPoolerVersion(ctx), nil
}

// detectPoolerFeatures records what this node's PgBouncer can do. An older version refuses a configuration with newer settings.
func (m *Manager) detectPoolerFeatures(ctx context.Context) {
	version, err := m.poolerVersion(ctx)
	if err != nil {
		return
	}
	var id uint16
	if pgbouncer.HasPeering(version) {
		id = pgbouncer.PeerID(m.n.Config.Name)
	}
	m.pooler.peerID.Store(uint32(id))
	m.pooler.version = version
	pid := 0
	if p := m.pooler.process.Load(); p != nil {
		pid = p.Status().PID
	}
	if !pgbouncer.TracksIntervalStyle(version) || pid != 0 && pid == m.pooler.askedPID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, poolerProbeTimeout)
	defer cancel()
	if lacks, err := m.PoolerConsole().LacksTracking(ctx); err == nil {
		m.pooler.lacksTracking, m.pooler.askedPID = lacks, pid
	}
}
