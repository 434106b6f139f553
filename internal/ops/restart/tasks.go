package restart

import (
	"pgha/api"
	"pgha/internal/node"
)

// What a node does on its host.
var (
	// ReloadTask has Patroni, PostgreSQL and HAProxy read their configuration again.
	ReloadTask = node.Task[node.None, node.None]{Name: "reload"}
	// RestartTask restarts PostgreSQL.
	RestartTask = node.Task[node.None, node.None]{Name: "restart"}
	// RenewProgramsTask starts what is on disk in the place of the Patroni, HAProxy and
	// PgBouncer that run, where they are not the same.
	RenewProgramsTask = node.Task[node.None, Renewed]{Name: "renew-programs"}
	// PackagesTask tells which versions run, are installed and could be had.
	PackagesTask = node.Task[node.None, api.PackagesReport]{Name: "packages"}
	// UpgradePackagesTask upgrades the packages on disk, and restarts nothing.
	UpgradePackagesTask = node.Task[node.None, UpgradedPackages]{Name: "upgrade-packages"}
	// SetAsideTask stops PostgreSQL, moves its data aside, and lets Patroni copy the
	// primary's.
	SetAsideTask = node.Task[SetAsideRequest, SetAsideAnswer]{Name: "set-data-aside"}
	// DiscardTask does the same, and deletes the data. It is for where Patroni does not answer,
	// which else does it by itself.
	DiscardTask = node.Task[DiscardRequest, node.None]{Name: "discard-data"}
)

// Renewed lists the parts that were started anew.
type Renewed struct {
	Parts []string `json:"parts"`
}

// UpgradedPackages are the packages that an upgrade has changed, as
// "postgresql-15 15.14-0+deb12u1 -> 15.15-0+deb12u1".
type UpgradedPackages struct {
	Changed []string `json:"changed"`
}

// SetAsideRequest says for what there must be room.
type SetAsideRequest struct {
	Bytes   uint64 `json:"bytes"`   // that the copy will take
	Primary string `json:"primary"` // as whoever asks knows it
}

// DiscardRequest says whose data is to be copied.
type DiscardRequest struct {
	Primary string `json:"primary"` // as whoever asks knows it
}

// SetAsideAnswer says where the old data is.
type SetAsideAnswer struct {
	Path string `json:"path"` // "" if there was none
}
