package config

import (
	"io/fs"
	"path/filepath"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/host/logs"
	"pgha/internal/model/pki"
)

// Paths are the directories a node uses. Nothing else on the host is written,
// but for the systemd unit and an adopted PostgreSQL data directory.
type Paths struct {
	Etc string // the node's configuration
	Lib string // state that must survive a reboot
	Run string // sockets and pid files, gone after a reboot
	Log string // logs of pgha and its children
}

// DefaultPaths returns the paths of an installed node.
func DefaultPaths() Paths {
	return Paths{Etc: "/etc/pgha", Lib: "/var/lib/pgha", Run: "/run/pgha", Log: "/var/log/pgha"}
}

// Config returns the path of the node's configuration file.
func (p Paths) Config() string { return filepath.Join(p.Etc, "pgha.yml") }

// State returns the path of the file that says which node of which cluster
// this host is.
func (p Paths) State() string { return filepath.Join(p.Lib, "state.json") }

// Socket returns the path of the local API's unix socket.
func (p Paths) Socket() string { return filepath.Join(p.Run, "pgha.sock") }

// PKI returns the directory of certificates and keys.
func (p Paths) PKI() string { return filepath.Join(p.Lib, "pki") }

// DaemonLog returns the path of the daemon's log: one JSON record a line.
func (p Paths) DaemonLog() string { return filepath.Join(p.Log, "pgha.log") }

// Lock returns the path of the file that a running daemon has locked.
func (p Paths) Lock() string { return filepath.Join(p.Run, "pgha.lock") }

// Etcd returns the directory of the node's etcd member.
func (p Paths) Etcd() string { return filepath.Join(p.Lib, "etcd") }

// EtcdFatal returns the path of the file that says why etcd cannot go on with its data.
func (p Paths) EtcdFatal() string { return filepath.Join(p.Lib, "etcd-fatal.json") }

// EtcdDiffers says why the node does not heed its etcd member; there is none while it
// does.
func (p Paths) EtcdDiffers() string { return filepath.Join(p.Lib, "etcd-differs") }

// EtcdCompared is there once the member was compared with the others since the host's
// boot, and holds why nothing may be promoted on this node, or nothing. Patroni reads it.
func (p Paths) EtcdCompared() string { return filepath.Join(p.Run, "etcd-compared") }

// Roster returns the path of the copy of the roster and the settings, for a start
// without a quorum.
func (p Paths) Roster() string { return filepath.Join(p.Lib, "roster.json") }

// Events returns the path of the events that etcd does not have yet.
func (p Paths) Events() string { return filepath.Join(p.Lib, "events.json") }

// FirewallTrial returns the path of a change of the firewall that is on trial.
func (p Paths) FirewallTrial() string { return filepath.Join(p.Lib, "firewall-trial.json") }

// FirewallBoot returns the path of the policy by which the host is shut from its
// boot until the daemon is up; there is none where the firewall is off.
func (p Paths) FirewallBoot() string { return filepath.Join(p.Lib, "firewall-boot.json") }

// Trial returns the path of what is known of a new version of pgha on trial.
func (p Paths) Trial() string { return filepath.Join(p.Lib, "trial.json") }

// SealingKey returns the path of the key with which secrets are sealed; a witness has
// none.
func (p Paths) SealingKey() string { return filepath.Join(p.PKI(), "sealing.key") }

// SealedCAKey returns the path of the CA's key, sealed.
func (p Paths) SealedCAKey() string { return filepath.Join(p.PKI(), "ca.key.sealed") }

// Secrets returns the path of the copy of the cluster's passwords, sealed.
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

// BackupSettings returns the path of the sealed settings of backups, as the cluster has them.
func (p Paths) BackupSettings() string { return filepath.Join(p.Backup(), "settings.json") }

// BackupRun returns the directory of pgBackRest's locks.
func (p Paths) BackupRun() string { return filepath.Join(p.Run, "backup") }

// BackupConnect returns the program that connects pgBackRest with the one on another host.
func (p Paths) BackupConnect() string { return filepath.Join(p.Backup(), "connect") }

// BackupSocket returns the path of the socket that it speaks to.
func (p Paths) BackupSocket() string { return filepath.Join(p.Run, "backup.sock") }

// PostgresSocket returns the directory of PostgreSQL's unix socket on a data node.
func (p Paths) PostgresSocket() string { return filepath.Join(p.Run, "postgres") }

// ProxySocket returns the path of HAProxy's runtime socket on a data node.
func (p Paths) ProxySocket() string { return filepath.Join(p.HAProxyRun(), "admin.sock") }

// PatroniYML returns the path of Patroni's configuration.
func (p Paths) PatroniYML() string { return filepath.Join(p.PatroniDir(), "patroni.yml") }

// HAProxyCfg returns the path of HAProxy's configuration.
func (p Paths) HAProxyCfg() string { return filepath.Join(p.HAProxyDir(), "haproxy.cfg") }

// HAProxyRun returns the directory of HAProxy's sockets.
func (p Paths) HAProxyRun() string { return filepath.Join(p.Run, "haproxy") }

// Contact returns the path of what a data node has measured of its contact with others.
func (p Paths) Contact() string { return filepath.Join(p.Lib, "contact.json") }

// Generation returns the path of what the node knows of the cluster's generation.
func (p Paths) Generation() string { return filepath.Join(p.Lib, "generation.json") }

// Known returns the path of what was last seen of the members.
func (p Paths) Known() string { return filepath.Join(p.Lib, "last-known.json") }

// LogFiles are this host's logs.
func (p Paths) LogFiles() logs.Files {
	return logs.Files{Daemon: p.DaemonLog(), Postgres: filepath.Join(p.Log, "postgres")}
}

// CAPath is where clients on this host find the CA certificate.
func CAPath(p Paths) string { return pki.Dir{Path: p.PKI()}.CAPath() }

// AdminBundlePath is the operator's certificate, key included.
func AdminBundlePath(p Paths) string { return pki.Dir{Path: p.PKI()}.BundlePath(pki.RoleAdmin) }

// StatsPassword is the file with the password of HAProxy's status page, whose
// user is "pgha". Only root can read it.
func (p Paths) StatsPassword() string { return filepath.Join(p.Lib, "stats-password") }

// Units is the file that remembers the states of the distribution's services
// from before pgha.
func (p Paths) Units() string { return filepath.Join(p.Lib, "units.json") }

// Marks returns the path of the marks by which nodes notice a disk that was put back.
func (p Paths) Marks() string { return filepath.Join(p.Lib, "marks.json") }

// PoolerDir returns the directory of PgBouncer's configuration.
func (p Paths) PoolerDir() string { return filepath.Join(p.Lib, "pooler") }

// PoolerRun returns the directory of PgBouncer's socket.
func (p Paths) PoolerRun() string { return filepath.Join(p.Run, "pooler") }

// AsidePrefix begins the names of the directories that hold what a reset has moved
// aside.
const AsidePrefix = "reset-"

// Aside is the directory that a reset at the time t moves the node's files
// to. It is on the same file system as they are, so that nothing is copied.
func (p Paths) Aside(t time.Time) string {
	return filepath.Join(p.Lib, AsidePrefix+t.UTC().Format("20060102T150405"))
}

// Snapshots returns the directory of the snapshots of the cluster's state.
func (p Paths) Snapshots() string { return filepath.Join(p.Lib, "snapshots") }

// Restored returns the path of the snapshot from which a lost cluster is begun anew; there is
// none once that is done.
func (p Paths) Restored() string { return filepath.Join(p.Lib, "restored.snap") }

// MakeDirs creates the node's directories with the modes that let each
// child reach its own files and nobody else anything.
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
