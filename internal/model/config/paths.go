package config

import (
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/host/logs"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// Paths holds a node's directories. Outside them, pgha writes only the systemd unit and an adopted PostgreSQL data directory.
type Paths struct {
	Etc string // the node's configuration
	Lib string // state that must survive a reboot
	Run string // sockets and PID files, cleared by a reboot
	Log string // logs of pgha and its children
}

// DefaultPaths returns the paths of an installed node.
func DefaultPaths() Paths {
	return Paths{Etc: "/etc/pgha", Lib: "/var/lib/pgha", Run: "/run/pgha", Log: "/var/log/pgha"}
}

// Config returns the path of the node's configuration file.
func (p Paths) Config() string { return filepath.Join(p.Etc, "pgha.yml") }

// State returns the path of the file that identifies this node and its cluster.
func (p Paths) State() string { return filepath.Join(p.Lib, "state.json") }

// Spares returns the directory with a second copy of each file that the node cannot make again.
func (p Paths) Spares() string { return filepath.Join(p.Lib, "spare") }

// SpareOf returns the path of a file's spare copy.
func (p Paths) SpareOf(path string) string { return filepath.Join(p.Spares(), filepath.Base(path)) }

// Socket returns the path of the local API's unix socket.
func (p Paths) Socket() string { return filepath.Join(p.Run, "pgha.sock") }

// PKI returns the directory of certificates and keys.
func (p Paths) PKI() string { return filepath.Join(p.Lib, "pki") }

// DaemonLog returns the path of the daemon's log, which has one JSON record per line.
func (p Paths) DaemonLog() string { return filepath.Join(p.Log, "pgha.log") }

// Lock returns the path of the file that a running daemon has locked.
func (p Paths) Lock() string { return filepath.Join(p.Run, "pgha.lock") }

// Etcd returns the directory of the node's etcd member.
func (p Paths) Etcd() string { return filepath.Join(p.Lib, "etcd") }

// EtcdFatal returns the path of the file that records why etcd cannot run with its data.
func (p Paths) EtcdFatal() string { return filepath.Join(p.Lib, "etcd-fatal.json") }

// EtcdDiffers returns the path of the file that records why the node distrusts its etcd member. It is absent while the member is trusted.
func (p Paths) EtcdDiffers() string { return filepath.Join(p.Lib, "etcd-differs") }

// EtcdCompared returns the path of a file that exists once the etcd member has been compared with its peers since boot. The file
// is empty or holds the reason why this node must not be promoted. The next daemon and the launcher of pgha 0.5.0 read it.
func (p Paths) EtcdCompared() string { return filepath.Join(p.Run, "etcd-compared") }

// Roster returns the path of the cached member list and settings, used to start without a quorum.
func (p Paths) Roster() string { return filepath.Join(p.Lib, "roster.json") }

// Events returns the path of the events that etcd does not have yet.
func (p Paths) Events() string { return filepath.Join(p.Lib, "events.json") }

// FirewallTrial returns the path of the firewall change that is on trial.
func (p Paths) FirewallTrial() string { return filepath.Join(p.Lib, "firewall-trial.json") }

// FirewallBoot returns the path of the firewall policy that applies from boot until the daemon is up. It is absent if the firewall is off.
func (p Paths) FirewallBoot() string { return filepath.Join(p.Lib, "firewall-boot.json") }

// Trial returns the path of the state of a new pgha version that is on trial.
func (p Paths) Trial() string { return filepath.Join(p.Lib, "trial.json") }

// SealingKey returns the path of the key that encrypts secrets. A witness has none.
func (p Paths) SealingKey() string { return filepath.Join(p.PKI(), "sealing.key") }

// SealedCAKey returns the path of the encrypted CA key.
func (p Paths) SealedCAKey() string { return filepath.Join(p.PKI(), "ca.key.sealed") }

// CAStep returns the path of the last step of a CA rotation that this node has applied.
func (p Paths) CAStep() string { return filepath.Join(p.PKI(), "ca.step") }

// Notifications returns the path of the encrypted notification targets, with the sent and queued messages.
func (p Paths) Notifications() string { return filepath.Join(p.Lib, "notifications.json") }

// Secrets returns the path of the encrypted copy of the cluster's passwords.
func (p Paths) Secrets() string { return filepath.Join(p.Lib, "secrets.sealed") }

// PatroniDir returns the directory of Patroni's configuration.
func (p Paths) PatroniDir() string { return filepath.Join(p.Lib, "patroni") }

// HAProxyDir returns the directory of HAProxy's configuration.
func (p Paths) HAProxyDir() string { return filepath.Join(p.Lib, "haproxy") }

// Backup returns the directory of backups on a data node: pgBackRest's configuration, and
// the repository on this node's own disk.
func (p Paths) Backup() string { return filepath.Join(p.Lib, "backup") }

// BackupConf returns the path of pgBackRest's configuration.
func (p Paths) BackupConf() string { return filepath.Join(p.Backup(), "pgbackrest.conf") }

// BackupSettings returns the path of the encrypted copy of the cluster's backup settings.
func (p Paths) BackupSettings() string { return filepath.Join(p.Backup(), "settings.json") }

// BackupRun returns the directory of pgBackRest's locks.
func (p Paths) BackupRun() string { return filepath.Join(p.Run, "backup") }

// BackupConnect returns the path of the script that connects pgBackRest to its peer on another host. Lib may be mounted with noexec.
func (p Paths) BackupConnect() string { return filepath.Join(p.Etc, "connect") }

// BackupSocket returns the path of the socket that the BackupConnect program uses.
func (p Paths) BackupSocket() string { return filepath.Join(p.Run, "backup.sock") }

// PostgresSocket returns the directory of PostgreSQL's unix socket on a data node.
func (p Paths) PostgresSocket() string { return filepath.Join(p.Run, "postgres") }

// ProxySocket returns the path of HAProxy's runtime socket on a data node.
func (p Paths) ProxySocket() string { return filepath.Join(p.HAProxyRun(), "admin.sock") }

// LDAPDir returns the directory of the files with which PostgreSQL uses an LDAP directory.
func (p Paths) LDAPDir() string { return filepath.Join(p.PatroniDir(), "ldap") }

// PatroniYML returns the path of Patroni's configuration.
func (p Paths) PatroniYML() string { return filepath.Join(p.PatroniDir(), "patroni.yml") }

// HAProxyCfg returns the path of HAProxy's configuration.
func (p Paths) HAProxyCfg() string { return filepath.Join(p.HAProxyDir(), "haproxy.cfg") }

// HAProxyRun returns the directory of HAProxy's sockets.
func (p Paths) HAProxyRun() string { return filepath.Join(p.Run, "haproxy") }

// Contact returns the path of a data node's heartbeat measurements.
func (p Paths) Contact() string { return filepath.Join(p.Lib, "contact.json") }

// Generation returns the path of the node's record of the cluster generation.
func (p Paths) Generation() string { return filepath.Join(p.Lib, "generation.json") }

// Known returns the path of the members' last known state.
func (p Paths) Known() string { return filepath.Join(p.Lib, "last-known.json") }

// LogFiles returns the locations of this host's logs.
func (p Paths) LogFiles() logs.Files {
	return logs.Files{Daemon: p.DaemonLog(), Postgres: filepath.Join(p.Log, "postgres"),
		HAProxy: filepath.Join(p.Log, "haproxy.log"), Pooler: filepath.Join(p.Log, "pgbouncer.log")}
}

// CAPath returns the path of the CA certificate for clients on this host.
func CAPath(p Paths) string { return pki.Dir{Path: p.PKI()}.CAPath() }

// AdminBundlePath returns the path of the operator's certificate and key.
func AdminBundlePath(p Paths) string { return pki.Dir{Path: p.PKI()}.BundlePath(pki.RoleAdmin) }

// StatsPassword returns the path of the password of HAProxy's status page, whose user is "pgha". Only root can read it.
func (p Paths) StatsPassword() string { return filepath.Join(p.Lib, "stats-password") }

// Units returns the path of the file that records the states of the distribution's services before pgha changed them.
func (p Paths) Units() string { return filepath.Join(p.Lib, "units.json") }

// Marks returns the path of the markers with which nodes detect a rolled-back disk.
func (p Paths) Marks() string { return filepath.Join(p.Lib, "marks.json") }

// DataMounts returns the path of the list of mount points that hold the database, one per line. Patroni reads it.
func (p Paths) DataMounts() string { return filepath.Join(p.Lib, "data-mounts") }

// PoolerDir returns the directory of PgBouncer's configuration.
func (p Paths) PoolerDir() string { return filepath.Join(p.Lib, "pooler") }

// PoolerRun returns the directory of PgBouncer's socket.
func (p Paths) PoolerRun() string { return filepath.Join(p.Run, "pooler") }

// ResetDirPrefix is the name prefix of the directories to which a reset moves the node's files.
const ResetDirPrefix = "reset-"

// Aside returns the directory to which a reset at time t moves the node's files. It is on the same file system, so nothing is copied.
func (p Paths) Aside(t time.Time) string {
	return filepath.Join(p.Lib, ResetDirPrefix+t.UTC().Format("20060102T150405"))
}

// Snapshots returns the directory of the snapshots of the cluster's state.
func (p Paths) Snapshots() string { return filepath.Join(p.Lib, "snapshots") }

// Restored returns the path of the snapshot from which a lost cluster is recreated. The file is deleted afterwards.
func (p Paths) Restored() string { return filepath.Join(p.Lib, "restored.snap") }

// MakeDirs creates the node's directories. Their modes let each managed process reach only its own files.
func MakeDirs(p Paths) error {
	for _, d := range []struct {
		path string
		mode fs.FileMode
	}{
		{p.Etc, 0o755}, {p.Lib, 0o711}, {p.Run, 0o711}, {p.Log, 0o755},
		{p.PKI(), 0o711}, {p.Etcd(), 0o700},
	} {
		if err := fsx.MakeDir(d.path, d.mode, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
	}
	return nil
}

// FloatingHook is the operator's program that moves a provider's floating address. It is not a setting, because any etcd member
// could then choose a program that runs as root.
func (p Paths) FloatingHook() string { return filepath.Join(p.Etc, "floating-hook") }

// RecoveryPoint is the file in which a remote replica saves its recovery point.
func (p Paths) RecoveryPoint() string { return filepath.Join(p.Lib, "recovery-point.json") }

// Verification has the position of the scheduled verification. It is outside the data directory, so that no copy includes it.
func (p Paths) Verification() string { return filepath.Join(p.Lib, "verification.json") }

// DataPaths lists the directories that hold a node's data. Each may be a mount point or a link to another disk, and need not exist
// yet. dataDir is PostgreSQL's data directory, or empty before setup has chosen one.
func (p Paths) DataPaths(role cluster.NodeRole, dataDir string) []string {
	dirs := []string{p.Lib, p.Etcd()}
	switch {
	case role != cluster.RoleData:
		return dirs
	case dataDir == "":
		return append(dirs, filepath.Join(p.Lib, "postgres"))
	}
	dirs = append(dirs, dataDir, filepath.Join(dataDir, "pg_wal"))
	links, _ := os.ReadDir(filepath.Join(dataDir, "pg_tblspc")) // missing on a new node
	for _, link := range links {
		if dir, err := filepath.EvalSymlinks(filepath.Join(dataDir, "pg_tblspc", link.Name())); err == nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
