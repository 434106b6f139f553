package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/systemd"
)

// dataSource describes the origin of a new node's database.
type dataSource struct {
	adopt  string // an existing data directory to adopt
	major  int    // the cluster's PostgreSQL version; 0 for the host's default
	create bool   // the cluster is new
	resume bool   // an interrupted attempt may have left files in the data directory

	extensions    []string // the setting extension_packages
	repositoryUID uint32   // owns the backups in a shared directory; 0 without one
}

// prepareHost asks for confirmation once, installs missing packages, stops competing services, and checks that the node's ports and
// directories are free. It completes cfg.Postgres. If a later step fails, the caller must call restoreServices.
func (s *Setup) prepareHost(ctx context.Context, cfg *config.File, src dataSource) error {
	if err := s.sys.checkDisk(s.Paths, config.File{Role: cfg.Role, Postgres: config.Postgres{DataDir: src.adopt}}); err != nil {
		return err
	}
	if err := s.sys.checkNoUserData(ctx, cfg.Role, src.adopt); err != nil {
		return err
	}
	packages, plan, err := s.planHost(ctx, cfg, src)
	if err != nil {
		return err
	}
	missing := packages.Packages
	if s.DryRun {
		return dryRun("Make this host a node", plan)
	}
	if err := s.Confirm(plan + "Continue?"); err != nil {
		if len(missing) > 0 {
			err = fmt.Errorf("the set-up did not install %s: %w", PackageNames(missing), err)
		}
		return err
	}
	if s.Foreground == nil { // first, because the unit cannot start without the binary
		if _, err := s.installBinary(); err != nil {
			return err
		}
	}
	s.adoptRepositoryUID(ctx, src.repositoryUID)
	if len(missing) > 0 {
		s.Progress("installing %s (this can take a few minutes)", PackageNames(missing))
		if err := s.sys.installPackages(&packages, ctx, io.Discard); err != nil { // the error includes apt's last lines
			return err
		}
	}
	if err := s.sys.checkNoUserData(ctx, cfg.Role, src.adopt); err != nil { // again: the prompt and apt can take minutes
		return err
	}
	if err := s.disableServices(ctx, cfg.Role); err != nil {
		return err
	}
	if err := s.checkHost(ctx, cfg, src); err != nil {
		return errors.Join(err, s.restoreServices(ctx))
	}
	return nil
}

// planHost plans the packages and lists the changes that prepareHost makes, one per line.
func (s *Setup) planHost(ctx context.Context, cfg *config.File, src dataSource) (packages install.PackagePlan, text string, err error) {
	lines := []string{fmt.Sprintf("This makes %s the %s node %q (address %s).", hostname(), cfg.Role, cfg.Name, cfg.Address)}
	if cfg.Role == cluster.RoleData {
		if packages, err = s.sys.planPackages(ctx, src.major, s.PGDG); err != nil {
			return packages, "", err
		}
		if s.DryRun && packages.OfferError != nil { // a real run updates apt's lists before it decides
			return packages, "", packages.OfferError
		}
		packages.AddExtensions(ctx, src.extensions)
		lines = append(lines, packages.Notes...)
		if notice := postgres.EndOfLifeNotice(packages.Major, time.Now()); notice != "" && src.create {
			lines = append(lines, notice+".") // here the operator can still choose another version
		}
		if len(packages.Packages) > 0 {
			lines = append(lines, "Setup installs "+PackageNames(packages.Packages)+" with the distribution's package manager.")
		}
		if src.create {
			lines = append(lines, "The database takes this host's time zone, and sorts text by character code: Zebra before apple. "+
				"A database that is created with --locale sorts as its language does.")
		}
		lines = append(lines, describeMemory(cfg),
			"Setup stops and disables the distribution's own postgresql, patroni, haproxy and etcd services.")
		if s.sys.kernelUnfit() {
			lines = append(lines, "Warning: this kernel lacks CONFIG_INET_DIAG_DESTROY, which fencing needs to close a former primary's "+
				"sessions: boot a kernel that has it.")
		}
	}
	lines = append(lines, "The node adds nftables rules that, by default, limit access to pgha's ports and leave other ports unchanged.")
	if line := s.sys.planUFW(); line != "" && s.Foreground == nil {
		lines = append(lines, line)
	}
	return packages, strings.Join(lines, "\n") + "\n", nil
}

func describeMemory(cfg *config.File) string {
	memory := host.Memory()
	if cfg.Postgres.Memory != "" {
		memory, _ = config.ParseBytes(cfg.Postgres.Memory) // nodeConfig has checked it
	}
	return fmt.Sprintf("PostgreSQL is tuned for %s of memory (--memory); shared_buffers defaults to %s.",
		config.FormatBytes(memory), config.FormatBytes(patroni.SharedBuffers(memory)))
}

// PackageNames returns the names of the packages, separated by commas.
func PackageNames(pkgs []apt.Package) string {
	var names []string
	for _, p := range pkgs {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// installBinary returns a permanent path of this executable. It copies the executable if its directory is temporary or hidden from
// the systemd unit.
func (s *Setup) installBinary() (string, error) {
	bin, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find own binary: %w", err)
	}
	to, copied, err := s.sys.installBinary(bin)
	if copied {
		s.Progress("%s is not a permanent location for the binary: copied to %s", bin, to)
	}
	return to, err
}

// disableServices stops and disables the distribution's competing services, and records their previous state.
func (s *Setup) disableServices(ctx context.Context, role cluster.NodeRole) error {
	if !s.sys.hasSystemd() {
		return nil
	}
	patterns := systemd.CompetingUnits()
	if role == cluster.RoleWitness {
		patterns = systemd.CompetingWitnessUnits()
	}
	// On a fresh host, the record's directory does not exist yet.
	if err := os.MkdirAll(s.Paths.Lib, 0o711); err != nil {
		return fmt.Errorf("create state directory: %w", err)
	}
	changes, err := s.sys.disableUnits(ctx, s.Paths.Units(), patterns...)
	if err != nil {
		return errors.Join(err, s.restoreServices(ctx))
	}
	for _, ch := range changes {
		if ch.WasActive {
			s.Progress("stopped and disabled %s", ch.Unit)
		} else {
			s.Progress("disabled %s", ch.Unit)
		}
	}
	return nil
}

// restoreServices rolls back disableServices, even if ctx is canceled.
func (s *Setup) restoreServices(ctx context.Context) error {
	if !s.sys.hasSystemd() {
		return nil
	}
	err := s.sys.restoreUnits(context.WithoutCancel(ctx), s.Paths.Units())
	_ = os.Remove(s.Paths.Lib) // only if it is empty
	return err
}

// checkHost chooses PostgreSQL's version and directories, and checks that the node can start.
func (s *Setup) checkHost(ctx context.Context, cfg *config.File, src dataSource) error {
	if cfg.Role == cluster.RoleData {
		if src.adopt != "" {
			info, err := install.CheckAdoptable(src.adopt)
			if err != nil {
				return err
			}
			src.major = info.Major
		}
		pg, err := s.sys.choosePostgres(src.major)
		if err != nil {
			return err
		}
		newMajor := 0 // only the version of a new cluster is checked against Patroni
		if src.major == 0 || src.create {
			newMajor = pg.Major
		}
		if err := s.sys.checkPatroni(ctx, newMajor); err != nil {
			return err
		}
		cfg.Postgres.BinDir, cfg.Postgres.DataDir = pg.BinDir, install.DefaultDataDir(s.Paths, pg.Major)
		if src.adopt != "" {
			cfg.Postgres.DataDir, cfg.Postgres.Environment = src.adopt, install.Environment(src.adopt)
		} else if err := install.CheckDataDir(cfg.Postgres.DataDir); err != nil && !src.resume {
			return err
		}
	}
	if err := s.sys.checkPorts(*cfg); err != nil {
		return err
	}
	return s.sys.checkDisk(s.Paths, *cfg)
}
