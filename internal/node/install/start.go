package install

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
)

// nodeFiles is what the rules of a start depend on.
type nodeFiles struct {
	paths     config.Paths
	state     config.State
	dataDir   string // "" on a witness, and if the configuration is unreadable
	configErr error
	owners    Owners
	keys      pki.Dir
}

func loadNodeFiles(p config.Paths, lookup func(cluster.NodeRole) (Owners, error)) (nodeFiles, error) {
	state, cfg, configErr := config.LoadNode(p)
	if state.Phase != config.PhaseReady {
		return nodeFiles{}, configErr
	}
	owners, err := lookup(state.Role)
	if err == nil && state.Role == cluster.RoleData && owners.Postgres == nil {
		err = fmt.Errorf("%s no longer describes a witness: %s", p.State(), config.DamagedFileRemedy)
	}
	f := nodeFiles{paths: p, state: state, configErr: configErr, owners: owners, keys: PKIDir(p, owners)}
	if configErr != nil || state.Role != cluster.RoleData {
		return f, err
	}
	f.dataDir = cfg.Postgres.DataDir
	if f.dataDir == "" {
		f.configErr = fmt.Errorf("%s: postgres.data_dir is missing: set it to this node's data directory (%s, unless it was adopted)",
			p.Config(), DefaultDataDir(p, cfg.PGMajor()))
	}
	return f, err
}

func (f nodeFiles) applyRules(upTo accessAction) accessResult {
	return applyRules(accessRules(f.paths, f.state.Role, f.keys, f.owners), upTo)
}

// CheckStart returns all reasons why the daemon would refuse to start, in one line. It changes nothing.
func CheckStart(p config.Paths) error {
	f, err := loadNodeFiles(p, LookupOwners)
	if err != nil {
		return err
	}
	return f.check(f.applyRules(accessOK))
}

// PrepareStart is like [CheckStart], but first repairs the harmless deviations of modes and owners, and describes them.
// It takes the owners because a running daemon repeats it, and a lookup may ask a directory service.
func PrepareStart(p config.Paths, owners Owners) (repaired []string, err error) {
	f, err := loadNodeFiles(p, func(cluster.NodeRole) (Owners, error) { return owners, nil })
	if err != nil {
		return nil, err
	}
	access := f.applyRules(accessRepair)
	access.failures = append(access.failures, restrictSnapshots(p))
	return append(access.repaired, f.repairDataDirMode()...), f.check(access)
}

// FixAccess repairs all modes and owners, if confirm accepts their description. It leaves other faults to [CheckStart].
func FixAccess(p config.Paths, confirm func(found []string) error) (fixed bool, err error) {
	f, err := loadNodeFiles(p, LookupOwners)
	if err != nil {
		return false, nil
	}
	deviations := f.applyRules(accessOK).remaining
	found := describeDeviations(deviations)
	foreignData := f.dataDir != "" && hasForeignOwner(f.dataDir, *f.owners.Postgres)
	if foreignData {
		found = append(found, f.dataDir+" and its contents must belong to postgres")
	}
	if len(found) == 0 {
		return false, nil
	}
	if advice := rotationAdvice(deviations); advice != "" {
		found = append(found, advice)
	}
	if err := confirm(found); err != nil {
		return false, err
	}
	failures := f.applyRules(accessRefuse).failures
	if foreignData {
		failures = append(failures, chownTree(f.dataDir, *f.owners.Postgres))
	}
	f.repairDataDirMode()
	return true, JoinProblems(failures...)
}

func (f nodeFiles) check(access accessResult) error {
	problems := append(access.failures, f.configErr,
		checkJSON(f.paths.Generation(), config.DamagedFileRemedy),
		checkJSON(f.paths.Marks(), "delete it, start pgha, and follow pgha status: other nodes then treat this one as reverted to a snapshot"))
	// Loading a key would report its mode a second time.
	if !slices.ContainsFunc(access.remaining, func(d deviation) bool { return d.rule.sensitivity == holdsKey }) {
		problems = append(problems, f.checkKeys())
	}
	return JoinProblems(append(problems, access.refusal())...)
}

func (f nodeFiles) checkKeys() error {
	for _, r := range f.state.Role.Roles() {
		if err := f.keys.Verify(f.state.ClusterID, f.state.Node, r); err != nil {
			return CertificateError(err)
		}
	}
	if f.state.Role != cluster.RoleData {
		return nil
	}
	if _, err := cluster.LoadSealingKey(f.paths.SealingKey()); err != nil {
		return fmt.Errorf("load sealing key: %w: copy it from another data node", err)
	}
	return nil
}

func checkJSON(path, remedy string) error {
	if err := fsx.ReadJSON(path, &struct{}{}); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s", err, remedy)
	}
	return nil
}

// JoinProblems is like [errors.Join], but keeps to one line, as a log record and a condition do.
func JoinProblems(problems ...error) (all error) {
	for _, problem := range problems {
		if all == nil {
			all = problem
		} else if problem != nil {
			all = fmt.Errorf("%w; %w", all, problem)
		}
	}
	return all
}
