package daemon

import (
	"fmt"

	"pgha/internal/daemon/gatekeeper"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
)

// Open reads and validates the node's files. It starts nothing, and only creates missing directories and fixes modes and owners
// ([install.CheckAccess]).
func Open(opts Options) (*Daemon, error) {
	state, cfg, err := config.LoadNode(opts.Paths)
	if err != nil {
		return nil, err
	}
	d := newDaemon(opts, cfg, state)
	if err := d.selfFence.Load(); err != nil {
		return nil, err
	}
	d.owners, err = install.LookupOwners(cfg.Role)
	if err != nil {
		return nil, err
	}
	d.PKI = install.PKIDir(d.Paths, d.owners)
	d.permissionRepairs, err = install.CheckAccess(d.Paths, cfg.Role, d.PKI, d.owners)
	if err != nil {
		return nil, err
	}
	for _, r := range cfg.Role.Roles() {
		if err := d.PKI.Verify(state.ClusterID, state.Node, r); err != nil {
			return nil, install.CertificateError(err)
		}
	}
	if err := config.MakeDirs(d.Paths); err != nil {
		return nil, err
	}
	certs, err := pki.NewReloader(d.PKI, cfg.Role.Own(), opts.Log)
	if err != nil {
		return nil, fmt.Errorf("load node certificate: %w", err)
	}
	d.SetCerts(certs)
	if cfg.Role == cluster.RoleData {
		if err := d.openDataNode(); err != nil {
			return nil, err
		}
	}
	if d.image.Installed != "" {
		if err := d.openHeartbeat(); err != nil {
			return nil, err
		}
	}
	if opts.Page != nil {
		d.Server.Page, err = opts.Page(d)
		if err != nil {
			return nil, fmt.Errorf("prepare the page: %w", err)
		}
	}
	return d, nil
}

// openDataNode prepares the components that only data nodes have.
func (d *Daemon) openDataNode() error {
	if d.Config.Postgres.DataDir == "" {
		return fmt.Errorf("%s: postgres.data_dir is missing: set it to this node's data directory (%s, unless it was adopted)",
			d.Paths.Config(), install.DefaultDataDir(d.Paths, d.Config.PGMajor()))
	}
	key, err := cluster.LoadSealingKey(d.Paths.SealingKey())
	if err != nil {
		return fmt.Errorf("load sealing key: %w", err)
	}
	d.EncryptionKey = &key
	if err := d.backups.Load(); err != nil {
		return err
	}
	return d.programs.Prepare(programs.Host{
		Log: d.opts.Log, Owners: d.owners, Holds: &d.holds, Watcher: d.watcher, Gate: d.keeper.Status, Sessions: d.keeper.CountSessions,
		Hooks: func() (programs.Hooks, error) { return gatekeeper.InstallHooks(d.Paths) }, Observe: d.observe,
		Voters: d.etcd.DescribeQuorumWait, ArchiveCommand: d.backups.ArchiveCommand,
		LostMembers: d.selfFence.LostMembers, EtcdAddr: d.etcd.ClientAddr(), Foreground: d.opts.Foreground, BinaryPath: d.image.Installed,
		SettingsParts: d.settingsParts(), OnTrial: d.image.OnTrial,
	})
}
