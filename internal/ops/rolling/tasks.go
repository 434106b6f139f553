package rolling

import (
	"pgha/api"
	"pgha/internal/node"
)

// Tasks that a node runs on its own host.
var (
	// PackagesTask reports the running, installed and available versions.
	PackagesTask = node.Task[node.None, api.PackagesReport]{Name: "packages"}
	// UpgradePackagesTask upgrades the packages on disk, and restarts nothing.
	UpgradePackagesTask = node.Task[node.None, UpgradedPackages]{Name: "upgrade-packages"}
	// SetAsideTask stops PostgreSQL, moves its data aside, and lets Patroni copy the
	// primary's.
	SetAsideTask = node.Task[SetAsideRequest, SetAsideResult]{Name: "set-data-aside"}
	// DiscardTask is like SetAsideTask but deletes the data. It is used when Patroni, which normally does this, is unreachable.
	DiscardTask = node.Task[DiscardRequest, node.None]{Name: "discard-data"}
	// unreadableTask lists the files that a copy of this node would fail on. A verification misses them, because it reads as root.
	unreadableTask = node.Task[node.None, []string]{Name: "find-unreadable-files"}
)

// UpgradedPackages lists package changes in the form "postgresql-15 15.14-0+deb12u1 -> 15.15-0+deb12u1".
type UpgradedPackages struct {
	Changed []string `json:"changed"`
}

// SetAsideRequest is the input to SetAsideTask.
type SetAsideRequest struct {
	Bytes   uint64 `json:"bytes"`   // free space needed for the copy
	Primary string `json:"primary"` // in the caller's view
	// Keep marks the old data as data that the primary may lack. Version 0.6.0 refuses the field.
	Keep bool `json:"keep,omitzero"`
}

// DiscardRequest names the primary to copy from.
type DiscardRequest struct {
	Primary string `json:"primary"` // in the caller's view
}

// SetAsideResult holds the location of the old data.
type SetAsideResult struct {
	Path string `json:"path"` // "" if there was none
}
