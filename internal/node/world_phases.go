package node

// This file defines what the phases of an in-place restore and of a major upgrade mean to the rest of the daemon. Other packages ask
// these questions, and read World.Restoring and World.Major only to describe the operation.

// majorPhaseCopy is the phase of a major upgrade in which the new version serves while the replicas copy its data.
const majorPhaseCopy = "copy"

// RestoreUnfinished reports whether an in-place restore or its undo is in any phase. Clients are served in the first and the last one.
func (w World) RestoreUnfinished() bool { return w.Restoring != nil }

// RestoreHoldsClients reports whether a restore has stopped the database, and the restored data does not serve yet.
func (w World) RestoreHoldsClients() bool { return w.RestoreUnfinished() && !w.Restoring.Serves }

// RestoreNeedsBackups reports whether a restore may still read backups, which is the case until the restored data serves.
func (w World) RestoreNeedsBackups() bool {
	if !w.RestoreUnfinished() {
		return false
	}
	hasStoppedDatabase := !w.RestoredAt.Before(w.Restoring.Since)
	return w.RestoreHoldsClients() || !hasStoppedDatabase
}

// MajorUpgradeUnfinished reports whether a major upgrade or its rollback is in any phase. That includes the time until pgha upgrade
// postgres --finish, in which all nodes run the new version and the old data is kept.
func (w World) MajorUpgradeUnfinished() bool { return w.Major != nil }

// MajorUpgradeUnderway reports whether a major upgrade or its rollback has yet to bring all nodes to one version. Clients are served in
// some of these phases.
func (w World) MajorUpgradeUnderway() bool { return w.Major.Underway() }

// MajorUpgradeHoldsClients reports whether a major upgrade or its rollback has stopped one version, and the other does not serve yet.
func (w World) MajorUpgradeHoldsClients() bool { return w.MajorUpgradeUnfinished() && !w.Major.Serves }

// ClientsHeld reports whether a restore or a major upgrade keeps the database from serving clients.
func (w World) ClientsHeld() bool { return w.RestoreHoldsClients() || w.MajorUpgradeHoldsClients() }

// RestoreOrUpgradeUnderway reports whether a restore or a major upgrade controls which servers run, even if clients are served now.
func (w World) RestoreOrUpgradeUnderway() bool {
	return w.RestoreUnfinished() || w.MajorUpgradeUnderway()
}

// ArchiveSettled reports whether the primary's WAL continues the archive that will remain in use, so that a backup or a recovery bundle
// is worth making. After a major upgrade this holds as soon as the new version serves.
func (w World) ArchiveSettled() bool {
	if w.RestoreUnfinished() {
		return false
	}
	return !w.MajorUpgradeUnderway() || w.Major.Phase == majorPhaseCopy
}
