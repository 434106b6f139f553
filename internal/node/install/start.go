package install

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// nodeFiles is what the rules of a start depend on.
type nodeFiles struct {
	paths               config.Paths
	state               config.State // from the spare if there is a stateErr
	dataDir             string       // "" on a witness, and if the configuration is unreadable
	stateErr, configErr error
	owners              Owners
}

func loadNodeFiles(p config.Paths, lookup func(cluster.NodeRole) (Owners, error)) (f nodeFiles, err error) {
	f.paths = p
	f.state, f.stateErr = config.LoadState(p)
	if f.stateErr != nil {
		f.state, err = config.LoadSpareState(p)
		if err != nil {
			return f, f.stateErr
		}
	}
	var cfg config.File
	cfg, f.configErr = config.LoadFor(p, f.state)
	if f.state.Phase != config.PhaseReady {
		return f, f.configErr
	}
	f.owners, err = lookup(f.state.Role)
	if err != nil || f.state.Role != cluster.RoleData {
		return f, err
	}
	if f.owners.Postgres == nil {
		return f, fmt.Errorf("%s no longer describes a witness: undo that change", p.State())
	}
	if f.configErr != nil {
		return f, nil
	}
	f.dataDir = cfg.Postgres.DataDir
	if f.dataDir == "" {
		f.configErr = fmt.Errorf("%s: postgres.data_dir is missing: set it to this node's data directory (%s, unless it was adopted)",
			p.Config(), DefaultDataDir(p, cfg.PGMajor()))
	}
	return f, nil
}

func (f nodeFiles) rules() []accessRule { return accessRules(f.paths, f.state.Role, f.owners) }

// CheckStart returns all reasons why the daemon would refuse to start, in one line and with one command (package remedy). It changes
// nothing.
func CheckStart(p config.Paths) error {
	f, err := loadNodeFiles(p, LookupOwners)
	if err != nil {
		return err
	}
	return f.check(applyRules(f.rules(), accessOK))
}

// PrepareStart is like [CheckStart], but first restores lost files and repairs the harmless deviations of modes and owners, and
// describes both. If the check passes, it updates the spares. It takes the owners because a running daemon repeats it, and a lookup may
// ask a directory service.
func PrepareStart(p config.Paths, owners Owners) (repaired []string, err error) {
	f, err := loadNodeFiles(p, func(cluster.NodeRole) (Owners, error) { return owners, nil })
	if err != nil {
		return nil, err
	}
	rules := f.rules()
	access := applyRules(rules, accessRepair)
	// The operator may be writing the configuration right now. It is left to [RestoreIdentity].
	restored, failures := restoreLost(p, slices.DeleteFunc(rules, func(r accessRule) bool { return r.path == p.Config() }))
	_, f.stateErr = config.LoadState(p)
	access.failures = slices.Concat(access.failures, failures, []error{restrictSnapshots(p)})
	if err = f.check(access); err == nil {
		f.saveSpares()
	}
	return slices.Concat(access.repaired, restored, f.repairDataDirMode(), f.repairPostgresLogs()), err
}

// fault is a file whose contents keep the daemon from starting.
type fault struct {
	err error
	// suspects are the files of which one or more is wrong.
	suspects []string
}

// findFaults reads the files that a start depends on.
func (f nodeFiles) findFaults(access accessResult) []fault {
	p := f.paths
	faults := []fault{
		{f.stateErr, []string{p.State()}}, {f.configErr, []string{p.Config()}},
		{checkJSON(p.Generation()), []string{p.Generation()}}, {checkJSON(p.Marks()), []string{p.Marks()}},
	}
	// Loading a key would report its mode a second time.
	if !slices.ContainsFunc(access.remaining, func(d deviation) bool { return d.rule.sensitivity == holdsKey }) {
		faults = append(faults, f.checkCertificates(), f.checkSealingKey())
	}
	return slices.DeleteFunc(faults, func(found fault) bool { return found.err == nil })
}

func (f nodeFiles) checkCertificates() (found fault) {
	keys := PKIDir(f.paths, f.owners)
	found.suspects = []string{keys.CAPath()}
	for _, r := range f.state.Role.Roles() {
		found.suspects = append(found.suspects, keys.BundlePath(r))
		if err := keys.Verify(f.state.ClusterID, f.state.Node, r); err != nil && found.err == nil {
			found.err = fmt.Errorf("check certificates: %w", err)
		}
	}
	return found
}

func (f nodeFiles) checkSealingKey() fault {
	if f.state.Role != cluster.RoleData {
		return fault{}
	}
	_, err := cluster.LoadSealingKey(f.paths.SealingKey())
	return fault{err, []string{f.paths.SealingKey()}}
}

func checkJSON(path string) error {
	if err := fsx.ReadJSON(path, &struct{}{}); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// replaceable returns the rules of the suspects that differ from their spares.
func (f nodeFiles) replaceable(found fault) []accessRule {
	return slices.DeleteFunc(f.rules(), func(r accessRule) bool {
		return !slices.Contains(found.suspects, r.path) || !hasOtherSpare(f.paths, r)
	})
}

// check joins all problems and gives them one command. A repair comes before a reset.
func (f nodeFiles) check(access accessResult) error {
	problems := slices.Clone(access.failures)
	refusal := access.refusal()
	canFix, mustRejoin := refusal != nil || access.repairFailed, false
	for _, found := range f.findFaults(access) {
		cause, _ := remedy.Split(found.err)
		hasSpare := len(f.replaceable(found)) > 0
		isMistyped := found.suspects[0] == f.paths.Config() && describeLoss(f.paths.Config()) == ""
		switch {
		case hasSpare && isMistyped:
			cause += "; correct the file, or return to its last valid version"
		case hasSpare:
			cause += "; restore it from its spare copy"
		case !isMistyped:
			mustRejoin = true
		}
		canFix = canFix || hasSpare
		problems = append(problems, errors.New(cause))
	}
	err := JoinProblems(append(problems, refusal)...)
	switch {
	case canFix:
		return remedy.With(err, remedy.Fix)
	case mustRejoin:
		return config.WithRejoinRemedy(f.paths, f.state.Node, err)
	}
	return err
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
