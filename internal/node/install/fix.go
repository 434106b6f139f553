package install

import (
	"slices"

	"pgha/internal/model/config"
)

// PlanFix describes what [Fix] would change, in one line for each change.
func PlanFix(p config.Paths) (plan []string) {
	f, err := loadNodeFiles(p, LookupOwners)
	if err != nil {
		return nil
	}
	access := applyRules(f.rules(), accessOK)
	for _, rule := range f.filesToRestore(access) {
		line := "restore " + rule.path + " from its spare copy"
		if describeLoss(rule.path) == "" {
			line += ", and keep the present file as " + rule.path + ".replaced-TIME"
		}
		plan = append(plan, line)
	}
	for _, line := range describeDeviations(access.remaining) {
		plan = append(plan, "correct the mode and owner: "+line)
	}
	for _, dir := range f.foreignTrees() {
		plan = append(plan, "give "+dir+" and its contents to postgres")
	}
	if access.refusal() != nil {
		plan = append(plan, "confirm only if you trust the contents of these files")
	}
	if advice := rotationAdvice(access.remaining); advice != "" {
		plan = append(plan, advice)
	}
	return plan
}

// Fix makes the repairs of [PrepareStart], and those that need the operator's confirmation. It leaves other faults to [CheckStart].
func Fix(p config.Paths) error {
	f, err := loadNodeFiles(p, LookupOwners)
	if err != nil {
		return err
	}
	restore := f.filesToRestore(applyRules(f.rules(), accessOK)) // as in the plan
	failures := applyRules(f.rules(), accessRefuse).failures
	for _, rule := range restore {
		failures = append(failures, restoreSpare(p, rule))
	}
	for _, dir := range f.foreignTrees() {
		failures = append(failures, chownTree(dir, *f.owners.Postgres, dir == f.dataDir))
	}
	f.repairDataDirMode()
	return JoinProblems(failures...)
}

// filesToRestore returns the lost and the damaged files that have a spare.
func (f nodeFiles) filesToRestore(access accessResult) []accessRule {
	var all fault
	for _, found := range f.findFaults(access) {
		all.suspects = append(all.suspects, found.suspects...)
	}
	for _, rule := range slices.DeleteFunc(f.rules(), func(r accessRule) bool { return describeLoss(r.path) == "" }) {
		all.suspects = append(all.suspects, rule.path)
	}
	return f.replaceable(all)
}

// foreignTrees returns the directories that PostgreSQL's user must own but does not, as after a change of its UID.
func (f nodeFiles) foreignTrees() (dirs []string) {
	if f.owners.Postgres == nil {
		return nil
	}
	if f.dataDir != "" && hasForeignOwner(f.dataDir, *f.owners.Postgres) {
		dirs = append(dirs, f.dataDir)
	}
	for _, dir := range writtenTrees(f.paths) {
		if hasForeignEntry(dir, *f.owners.Postgres) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
