package recovery

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
)

// prepare sets the mode, assigns the faults, and deletes the copies that earlier recoveries have set aside.
func (tr *trial) prepare(t *testing.T) {
	setting := "strict=off"
	if tr.Strict {
		setting = "strict=on"
	}
	tr.MustRun(t, "n1", "config", "set", "--yes", setting)
	primary := tr.AwaitHealthy(t).Leader
	for i, name := range []string{primary, clustertest.OtherDataNode(primary), witness} {
		h := &host{name: name, fault: tr.faults()[i], snapshotDir: t.TempDir()}
		tr.hosts = append(tr.hosts, h)
		tr.shell(t, h, deleteSetAside)
	}
	tr.awaitInRepositories(t, "backup/main/*F/backup.manifest")
	logf(t, "the primary is %s", primary)
}

// takeSnapshots copies the hosts that will be reverted, one after the other.
func (tr *trial) takeSnapshots(t *testing.T) {
	for _, i := range tr.random.Perm(len(tr.hosts)) {
		h := tr.hosts[i]
		if h.fault != Reverted {
			continue
		}
		tr.awaitReplicatedCommit(t)
		tr.snapshots[i] = time.Now()
		clustertest.Must(t, tr.Host(h.name).Freeze())
		tr.shell(t, h, takeSnapshot)
		clustertest.Must(t, tr.Host(h.name).Thaw())
		logf(t, "took a snapshot of %s", h.name)
		tr.awaitSnapshotOutdated(t, h)
	}
}

// leaveReplicaBehind switches off a replica that must miss the last commits.
func (tr *trial) leaveReplicaBehind(t *testing.T) {
	if !tr.Replica.isEarly {
		return
	}
	tr.awaitReplicatedCommit(t)
	tr.snapshots[1] = time.Now()
	tr.awaitReplicatedCommit(t)
	clustertest.Must(t, tr.PowerOff(tr.hosts[1].name))
}

// awaitSnapshotOutdated waits until the peers have stored a later mark of the host than its snapshot has. This takes seconds, and
// real snapshots are older.
func (tr *trial) awaitSnapshotOutdated(t *testing.T, h *host) {
	type mark struct{ Beat uint64 }
	var own struct{ Runs []mark }
	path := config.DefaultPaths().Marks()
	readJSON(t, filepath.Join(h.snapshotDir, "lib", filepath.Base(path)), &own)
	for _, peer := range tr.hosts {
		if peer == h {
			continue
		}
		clustertest.AwaitTrue(t, peer.name+" to see a later mark of "+h.name, func() bool {
			var stored struct{ Seen map[string]mark }
			readJSON(t, tr.Host(peer.name).Path(path), &stored)
			return stored.Seen[h.name].Beat > own.Runs[len(own.Runs)-1].Beat
		})
	}
}

func readJSON(t *testing.T, path string, into any) {
	text, err := os.ReadFile(path)
	clustertest.Must(t, err)
	clustertest.Decode(t, string(text), into)
}

// awaitReplicatedCommit waits for a new commit with a synchronous replica. Both data nodes then have all acknowledged commits.
func (tr *trial) awaitReplicatedCommit(t *testing.T) {
	const countSQL = "SELECT count(*) FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum')"
	primary := tr.hosts[0].name
	clustertest.AwaitTrue(t, "a synchronous replica of "+primary, func() bool {
		return tr.Query(t, primary, countSQL, "--node", primary) == "1"
	})
	tr.AwaitCommit(t, tr.writer)
}

// archiveWAL brings the commits so far into the repositories.
func (tr *trial) archiveWAL(t *testing.T) {
	tr.AwaitCommit(t, tr.writer)
	tr.archived = time.Now()
	file := tr.Query(t, tr.hosts[0].name, "SELECT pg_walfile_name(pg_switch_wal() - 1)")
	tr.awaitInRepositories(t, "archive/main/*/*/"+file+"-*.zst")
}

func (tr *trial) awaitInRepositories(t *testing.T, pattern string) {
	var dirs []string
	switch {
	case tr.Backups.isOffSite():
		dirs = append(dirs, tr.Repository)
	case tr.Backups == Local:
		for _, name := range dataNodes {
			if tr.isRunning(name) {
				dirs = append(dirs, tr.Host(name).Path("/var/lib/pgha/backup/repo"))
			}
		}
	}
	for _, dir := range dirs {
		clustertest.AwaitTrue(t, pattern+" in "+dir, func() bool {
			files, err := filepath.Glob(filepath.Join(dir, "*", pattern))
			clustertest.Must(t, err)
			return len(files) > 0
		})
	}
}

// injectFaults strikes all members at once. Intact ones keep running.
func (tr *trial) injectFaults(t *testing.T) {
	if tr.Replica.isEarly {
		tr.AwaitCommit(t, tr.writer)
	} else {
		tr.AwaitHealthy(t)
		tr.awaitReplicatedCommit(t)
	}
	var struck, returning []string
	for _, h := range tr.hosts {
		if h.fault != Intact && !h.fault.isEarly {
			struck = append(struck, h.name)
		}
	}
	clustertest.Must(t, tr.PowerOff(struck...))
	tr.broken = time.Now()
	if tr.Backups == Unreachable {
		clustertest.Must(t, os.Chmod(tr.Repository, 0))
	}
	for _, h := range tr.hosts {
		h.isLost = h.fault == Lost
		h.isUnmounted = h.fault == Unmounted
		if h.fault != Intact && !h.fault.staysOff {
			clustertest.Must(t, tr.Host(h.name).PowerOn(limit(t))) // without pgha
			tr.shell(t, h, h.fault.script)
			returning = append(returning, h.name)
		}
	}
	for _, name := range returning {
		clustertest.Must(t, tr.Run(limit(t), name))
	}
	logf(t, "injected the faults")
}

func (tr *trial) makeRepositoryReadable(t *testing.T) {
	if tr.Backups == Unreachable {
		clustertest.Must(t, os.Chmod(tr.Repository, 0o700))
	}
}
