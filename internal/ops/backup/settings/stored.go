package settings

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops"
)

// LocalRepoCount is the number of data nodes that have a local repository if there is no external one.
const LocalRepoCount = 2

// Stored is the cluster's persistent backup configuration.
type Stored struct {
	On       bool     `json:"on"`
	Settings Settings `json:"settings"`
	// Secrets are retained while backups are off, because a repository's passphrase never changes.
	Secrets Secrets `json:"secrets"`
	// Disks are the nodes with a node-local repository, in the order of the repository numbers, starting at 1.
	Disks [LocalRepoCount]string `json:"disks,omitzero"`
	// RemoteDisks is the value of Disks before the last site move.
	RemoteDisks [LocalRepoCount]string `json:"remote_disks,omitzero"`
	// MovedAt equals Since if pgha itself began the archiving, as after a site move or a suspension. The scheduler then takes the
	// first backup at once, instead of leaving it to pgha backup on.
	MovedAt time.Time `json:"moved_at,omitzero"`
	// Since is the start of uninterrupted archiving to this repository. Older backups cannot be restored to a later time.
	Since time.Time `json:"since"`
	// Default is true if backups were enabled automatically; see [Cache.ConflictsWithArchiver].
	Default bool `json:"default,omitempty"`
	// Paused is true while WAL is deleted unarchived, because a repository outage nearly filled the disk.
	Paused bool `json:"paused,omitempty"`
	// KeyShown is when the recovery key for these settings was shown.
	KeyShown time.Time `json:"key_shown,omitzero"`
	// Former are the repositories used before this one, newest first. [Cache.Put] maintains the list.
	Former [MaxFormerRepos]Location `json:"former,omitzero"`
}

// UsesLocalRepos reports whether the repositories are on the data nodes' own disks. It also holds after backups were turned off.
func (s Stored) UsesLocalRepos() bool {
	return s.Settings.Store == "" && s.Disks != [LocalRepoCount]string{}
}

// IsOnWithExternalRepo reports whether backups are on and use an external repository.
func (s Stored) IsOnWithExternalRepo() bool { return s.On && s.Settings.Store != "" }

// RepoNumber returns the number of a node's local repository, or 0 if it has none.
func (s Stored) RepoNumber(name string) int { return slices.Index(s.Disks[:], name) + 1 }

// RepoNodes returns the nodes with a node-local repository, or nil with an external repository.
func (s Stored) RepoNodes() []string {
	if !s.UsesLocalRepos() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Disks[:]), func(name string) bool { return name == "" })
}

// DescribeLocation returns the backups' location for messages.
func (s Stored) DescribeLocation() string {
	if !s.UsesLocalRepos() {
		return "in " + s.Settings.Store
	}
	return "on the disks of " + strings.Join(s.RepoNodes(), " and ")
}

// Encrypted is the format in etcd, and on disk for a start without a quorum. [ops.SealedState] cannot replace it, because that stores the
// ciphertext without the enclosing object.
type Encrypted struct {
	Sealed ops.Sealed[Stored] `json:"sealed"`
}

// Encrypt seals the settings with the data nodes' key.
func (s Stored) Encrypt(key cluster.SealingKey, clusterID string) (Encrypted, error) {
	data, err := ops.Seal(key, clusterID, KeySettings, s)
	return Encrypted{Sealed: data}, err
}

// Decrypt reverses [Stored.Encrypt].
func (e Encrypted) Decrypt(key cluster.SealingKey, clusterID string) (v Stored, err error) {
	v, err = e.Sealed.Open(key, clusterID, KeySettings)
	if err != nil {
		return v, fmt.Errorf("read the backup settings: %w", err)
	}
	return v, nil
}
