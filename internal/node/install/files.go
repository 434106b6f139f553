package install

import (
	"path/filepath"
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/pg/pgbackrest"
	"pgha/supervisor"
)

// Recovery says how a node gets back a file or directory that is lost.
type Recovery int

// The ways to recover.
const (
	Rewritten Recovery = iota // the daemon makes it again, or does without it
	Discarded                 // the same, but the start first has to remove an empty file
	FromSpare                 // the start restores it from its spare copy
	ByAdvice                  // it holds data, and status says how to get that from other nodes
)

// File is a file or directory that a node uses.
type File struct {
	Path     string // may be a pattern of [filepath.Match]
	Dir      bool
	Optional bool // a healthy node may lack it
	IfLost   Recovery
}

// Files returns the files and directories of a node, with directories before their contents. It does not read the disk.
func Files(p config.Paths, role cluster.NodeRole) (files []File) {
	anyUser := &supervisor.User{}
	for _, r := range fileTable(p, role, Owners{Postgres: anyUser, HAProxy: anyUser}) {
		files = append(files, File{Path: r.path, Dir: r.dir, Optional: r.optional, IfLost: r.ifLost})
	}
	return files
}

// accessRules returns the rules for the paths on this host. The first rule for a path counts.
func accessRules(p config.Paths, role cluster.NodeRole, owners Owners) (rules []accessRule) {
	for _, rule := range fileTable(p, role, owners) {
		paths := []string{rule.path}
		if rule.alwaysRepair && rule.ifLost != FromSpare { // the pattern would not match a lost file
			paths, _ = filepath.Glob(rule.path) // the pattern is valid
		}
		for _, path := range paths {
			if !slices.ContainsFunc(rules, func(r accessRule) bool { return r.path == path }) {
				rule.path = path
				rules = append(rules, rule)
			}
		}
	}
	return rules
}

// fileTable is the one list of a node's files. Only rules that never refuse may have a pattern.
func fileTable(p config.Paths, role cluster.NodeRole, owners Owners) []accessRule {
	keys := PKIDir(p, owners)
	rules := identityFiles(p)
	for _, r := range role.Roles() {
		o := keys.Owners[r]
		rules = append(rules, accessRule{path: keys.BundlePath(r), mode: 0o600, uid: o.UID, gid: o.GID, needs: 0o400,
			sensitivity: holdsKey, remedy: "pgha cert renew", ifLost: FromSpare})
	}
	rules = append(rules, commonFiles(p)...)
	if role != cluster.RoleData {
		return rules
	}
	return append(rules, dataNodeFiles(p, keys, owners)...)
}

// identityFiles are needed to learn the node's role.
func identityFiles(p config.Paths) []accessRule {
	return []accessRule{
		{path: p.Etc, dir: true, mode: 0o755, needs: 0o001},
		{path: p.Lib, dir: true, mode: 0o711, needs: 0o001, ifLost: ByAdvice},
		{path: p.Run, dir: true, mode: 0o711},
		{path: p.Log, dir: true, mode: 0o755},
		{path: p.PKI(), dir: true, mode: 0o711, needs: 0o001},
		{path: p.Spares(), dir: true, mode: 0o700},
		{path: p.State(), mode: 0o600, ifLost: FromSpare},
		{path: p.Config(), mode: 0o644, ifLost: FromSpare},
	}
}

func commonFiles(p config.Paths) []accessRule {
	rules := []accessRule{
		{path: config.CAPath(p), mode: 0o644, needs: 0o004, ifLost: FromSpare},
		{path: p.Generation(), mode: 0o600, ifLost: FromSpare},
		{path: p.Marks(), mode: 0o600, ifLost: FromSpare},
		{path: p.Roster(), mode: 0o600, ifLost: FromSpare},
		{path: p.CAStep(), mode: 0o600, optional: true, ifLost: FromSpare},
		{path: p.Etcd(), dir: true, mode: 0o700, ifLost: ByAdvice},
		{path: p.Snapshots(), dir: true, mode: 0o700},
		{path: p.Known(), mode: 0o600, ifLost: Discarded},
		{path: p.Events(), mode: 0o600, optional: true, ifLost: Discarded},
		{path: p.Notifications(), mode: 0o600, optional: true, ifLost: Discarded},
		{path: p.Trial(), mode: 0o600, optional: true},
	}
	return append(rules, neverRefusing(
		accessRule{path: p.FirewallBoot(), mode: 0o600, optional: true},
		accessRule{path: p.Units(), mode: 0o600, optional: true, ifLost: FromSpare},
		accessRule{path: filepath.Join(p.Lib, "*.json"), mode: 0o600, optional: true},
		accessRule{path: filepath.Join(p.Log, "*.log"), mode: 0o600, ownerOnly: true},
	)...)
}

func dataNodeFiles(p config.Paths, keys pki.Dir, owners Owners) []accessRule {
	postgres, pg, ha := int(owners.Postgres.UID), int(owners.Postgres.GID), int(owners.HAProxy.GID)
	rules := []accessRule{
		{path: p.SealingKey(), mode: 0o600, sensitivity: holdsKey, ifLost: FromSpare,
			remedy: "pgha rotate passwords and pgha rotate ca"}, // this key decrypts both
		// These two files are encrypted and useless without that key.
		{path: p.SealedCAKey(), mode: 0o600, ifLost: FromSpare},
		{path: p.Secrets(), mode: 0o600, ifLost: FromSpare},
		{path: keys.BundlePath(pki.RolePooler), mode: 0o600, sensitivity: holdsKey, remedy: "pgha cert renew",
			optional: true, ifLost: Discarded},
		{path: p.StatsPassword(), mode: 0o600, sensitivity: holdsPassword},
		{path: p.PatroniDir(), dir: true, mode: 0o750, gid: pg, needs: 0o050},
		{path: p.PatroniYML(), mode: 0o640, gid: pg, needs: 0o040, sensitivity: holdsPassword},
		{path: p.HAProxyDir(), dir: true, mode: 0o750, gid: ha, needs: 0o050},
		{path: p.HAProxyCfg(), mode: 0o640, gid: ha, needs: 0o040, sensitivity: holdsPassword},
	}
	return append(rules, neverRefusing(
		accessRule{path: keys.BundlePath(pki.RoleServer), mode: 0o600, uid: postgres, gid: pg, needs: 0o400, optional: true},
		accessRule{path: filepath.Join(p.PKI(), "*.crt"), mode: 0o644, needs: 0o004},
		accessRule{path: filepath.Join(p.PatroniDir(), "*.py"), mode: 0o644, needs: 0o004},
		accessRule{path: filepath.Join(p.Lib, "postgres"), dir: true, mode: 0o755, needs: 0o001, ifLost: ByAdvice},
		accessRule{path: filepath.Join(p.Lib, "postgres", "[0-9][0-9]"), dir: true, mode: 0o750, uid: postgres, ifLost: ByAdvice},
		accessRule{path: p.DataMounts(), mode: 0o644, needs: 0o004},
		accessRule{path: p.LogFiles().Postgres, dir: true, mode: 0o750, ownerOnly: true},
		accessRule{path: p.Backup(), dir: true, mode: 0o750, gid: pg, needs: 0o050, optional: true},
		accessRule{path: p.BackupConf(), mode: 0o640, gid: pg, needs: 0o040, optional: true},
		accessRule{path: filepath.Join(p.Backup(), pgbackrest.SideFilePrefix+"*"), mode: 0o640, gid: pg, needs: 0o040, optional: true},
		accessRule{path: p.BackupConnect(), mode: 0o755, gid: pg, needs: 0o050, optional: true},
		accessRule{path: p.BackupSettings(), mode: 0o600, optional: true, ifLost: Discarded},
	)...)
}

func neverRefusing(rules ...accessRule) []accessRule {
	for i := range rules {
		rules[i].alwaysRepair = true
	}
	return rules
}
