package api

// Claim declares the disk space and the backups that work on one node needs.
type Claim struct {
	ID   uint64 `json:"id"` // unique while the node's daemon runs
	Node string `json:"node"`
	What string `json:"what"` // such as "the restore check"
	// Bytes is the expected size of the files that the work writes on the disks of Dirs.
	Bytes int64    `json:"bytes,omitempty"`
	Dirs  []string `json:"dirs,omitempty"`
	// Reads is set if the work needs backups: Backup with its parents, and all later backups and WAL of the repository Repo.
	// An empty Backup stands for all backups, and Repo 0 for all repositories.
	Reads  bool   `json:"reads,omitempty"`
	Backup string `json:"backup,omitempty"`
	Repo   int    `json:"repo,omitempty"`
	// Deletes is set if the work deletes backups. New readers wait for it.
	Deletes bool `json:"deletes,omitempty"`
	// Scratch is set if the work can be repeated, so that pgha gives it up before it deletes a backup or WAL for lack of space.
	Scratch bool `json:"scratch,omitempty"`
}

// String names the work and its node.
func (c Claim) String() string { return c.What + " on " + c.Node }
