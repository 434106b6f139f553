package programs

import (
	"cmp"
	"os"
	"path/filepath"

	"pgha/internal/base/host"
	"pgha/internal/base/pgdata"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbouncer"
)

// PatroniConfig returns the desired configuration of the local Patroni.
func (m *Manager) PatroniConfig(w node.World) patroni.Config {
	nodeSettings := w.Settings.Nodes[m.n.Config.Name]
	memory := host.Memory()
	if size := cmp.Or(nodeSettings.Memory, m.n.Config.Postgres.Memory); size != "" {
		// Checked when it was set.
		memory, _ = config.ParseBytes(size)
	}
	// The disk size determines the WAL limit, and WAL may be on a separate disk. 0 selects the minimum.
	_, disk, _ := host.DiskFree(filepath.Join(m.n.Config.Postgres.DataDir, "pg_wal"))
	c := patroni.Config{
		Version: m.version, Scope: m.n.Config.Cluster, Name: m.n.Config.Name, Addr: m.n.Config.Address,
		Ports:   patroni.Ports{Postgres: m.n.Config.Ports.Postgres, Patroni: m.n.Config.Ports.Patroni},
		DataDir: m.n.Config.Postgres.DataDir, BinDir: m.n.Config.Postgres.BinDir, PGMajor: m.n.Config.PGMajor(),
		SocketDir: m.n.Paths.PostgresSocket(), LogDir: m.n.Paths.Log,
		Bundle: m.n.PKI.BundlePath(pki.RolePatroni), PostgresBundle: m.n.PKI.BundlePath(pki.RolePostgres), CAFile: m.n.PKI.CAPath(),
		EtcdAddr: m.deps.EtcdAddr, RESTUser: cluster.PatroniRESTUser,
		ClientNets: w.Settings.ClientNets, Async: w.Settings.Async, Strict: w.Settings.Strict, Profile: w.Settings.Profile,
		MemoryBytes: memory, CPUs: host.CPUs(), DiskBytes: disk, PrePromote: m.hooks.PrePromote, BeforeStop: m.hooks.BeforeStop,
		Postgres: w.Settings.Postgres, NodePostgres: nodeSettings.Postgres,
		HBA: w.Settings.HBA, MD5: w.Settings.MD5, Slots: w.Settings.Slots, Audit: w.Settings.Audit,
	}
	_, c.DataDiskBytes, _ = host.DiskFree(c.DataDir)
	c.WALSegmentBytes = pgdata.ReadSegmentSize(c.DataDir)
	trust := m.n.Trust()
	c.Restricted, c.StatedAddresses = trust.Enforced, trust.Addresses
	c.Tuning = tuningDefaults(c, w.View.Config)
	if _, err := os.Stat(m.n.PKI.PostgresTrustPath()); err == nil { // PostgreSQL would not start with a missing file
		c.PostgresCAFile = m.n.PKI.PostgresTrustPath()
	}
	c.ServerSSLMode, c.ServerCAFile = m.n.PKI.PostgresVerification()
	if _, err := os.Stat(m.n.PKI.BundlePath(pki.RoleServer)); err == nil {
		c.PostgresBundle = m.n.PKI.BundlePath(pki.RoleServer)
	}
	if _, err := os.Stat(filepath.Join(m.n.Paths.LDAPDir(), patroni.LDAPOptions)); err == nil {
		c.LDAPDir = m.n.Paths.LDAPDir()
	}
	if m.deps.ArchiveCommand != nil {
		c.Archive = m.deps.ArchiveCommand(w.Settings.Postgres)
	}
	if w.Settings.Pooler != "" {
		c.PoolerUser, c.PoolerCN = pgbouncer.AuthUser, cluster.PoolerCN
	}
	if w.Secrets != nil { // parameters can be requested before the secrets are loaded
		c.RESTPassword = w.Secrets.PatroniREST
	}
	for _, member := range w.Members {
		if member.Name == m.n.Config.Name {
			c.Tags = w.Tags(member)
		}
		if member.Role == cluster.RoleData {
			c.Members = append(c.Members, patroni.Member{Name: member.Name, Addr: member.Addr,
				Postgres: member.Ports.Postgres, Patroni: member.Ports.Patroni})
		}
	}
	return c
}
