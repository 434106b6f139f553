package programs

import (
	"cmp"
	"os"
	"path/filepath"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
)

// PatroniConfig returns the desired configuration of the local Patroni.
func (ps *Manager) PatroniConfig(w node.World) patroni.Config {
	nodeSettings := w.Settings.Nodes[ps.n.Config.Name]
	memory := host.Memory()
	if size := cmp.Or(nodeSettings.Memory, ps.n.Config.Postgres.Memory); size != "" {
		// Checked when it was set.
		memory, _ = config.ParseBytes(size)
	}
	// The disk size determines the WAL limit, and WAL may be on a separate disk. 0 selects the minimum.
	_, disk, _ := host.DiskFree(filepath.Join(ps.n.Config.Postgres.DataDir, "pg_wal"))
	c := patroni.Config{
		Version: ps.version, Scope: ps.n.Config.Cluster, Name: ps.n.Config.Name, Addr: ps.n.Config.Address,
		Ports:   patroni.Ports{Postgres: ps.n.Config.Ports.Postgres, Patroni: ps.n.Config.Ports.Patroni},
		DataDir: ps.n.Config.Postgres.DataDir, BinDir: ps.n.Config.Postgres.BinDir, PGMajor: ps.n.Config.PGMajor(),
		SocketDir: ps.n.Paths.PostgresSocket(), LogDir: ps.n.Paths.Log,
		Bundle: ps.n.PKI.BundlePath(pki.RolePatroni), PostgresBundle: ps.n.PKI.BundlePath(pki.RolePostgres), CAFile: ps.n.PKI.CAPath(),
		EtcdAddr: ps.host.EtcdAddr, RESTUser: cluster.PatroniRESTUser,
		ClientNets: w.Settings.ClientNets, Async: w.Settings.Async, Strict: w.Settings.Strict, Profile: w.Settings.Profile,
		MemoryBytes: memory, CPUs: host.CPUs(), DiskBytes: disk, PrePromote: ps.hooks.PrePromote, BeforeStop: ps.hooks.BeforeStop,
		Postgres: w.Settings.Postgres, NodePostgres: nodeSettings.Postgres,
		HBA: w.Settings.HBA, MD5: w.Settings.MD5, Slots: w.Settings.Slots,
	}
	_, c.DataDiskBytes, _ = host.DiskFree(c.DataDir)
	c.Tuning = tuningDefaults(c, w.View.Config)
	if _, err := os.Stat(ps.n.PKI.PostgresTrustPath()); err == nil { // PostgreSQL would not start with a missing file
		c.PostgresCAFile = ps.n.PKI.PostgresTrustPath()
	}
	c.ServerSSLMode, c.ServerCAFile = ps.n.PKI.PostgresVerification()
	if _, err := os.Stat(ps.n.PKI.BundlePath(pki.RoleServer)); err == nil {
		c.PostgresBundle = ps.n.PKI.BundlePath(pki.RoleServer)
	}
	if ps.host.ArchiveCommand != nil {
		c.Archive = ps.host.ArchiveCommand(w.Settings.Postgres)
	}
	if w.Settings.Pooler != "" {
		c.PoolerUser, c.PoolerCN = pgbouncer.AuthUser, cluster.PoolerCN
	}
	if w.Secrets != nil { // parameters can be requested before the secrets are loaded
		c.RESTPassword = w.Secrets.PatroniREST
	}
	for _, m := range w.Members {
		if m.Name == ps.n.Config.Name {
			c.Tags = w.Tags(m)
		}
		if m.Role == cluster.RoleData {
			c.Members = append(c.Members, patroni.Member{Name: m.Name, Addr: m.Addr, Postgres: m.Ports.Postgres, Patroni: m.Ports.Patroni})
		}
	}
	return c
}
