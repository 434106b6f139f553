package settings

import (
	"slices"
)

// MaxFormerRepos is how many earlier repositories the settings remember.
const MaxFormerRepos = 8

// Location identifies a repository and holds its secrets. The zero value means no repository.
type Location struct {
	Settings Settings               `json:"settings,omitzero"`
	Secrets  Secrets                `json:"secrets,omitzero"`
	Disks    [LocalRepoCount]string `json:"disks,omitzero"`
	// Remote is set if Disks is [Stored.RemoteDisks], the repositories of the site that was active before.
	Remote bool `json:"-"`
}

// Location returns the configured repository, also while backups are off.
func (s Stored) Location() Location {
	if s.Settings.Store == "" {
		return Location{Disks: s.Disks}
	}
	return Location{Settings: s.Settings, Secrets: s.Secrets}
}

// FormerRepos lists the repositories that no longer receive WAL, newest first.
func (s Stored) FormerRepos() []Location {
	// Older versions do not record former repositories, but keep Disks after a change to another repository.
	all := distinct(slices.Concat([]Location{s.Location()}, s.Former[:], []Location{{Disks: s.Disks}}))
	receivesWAL := func(l Location) bool { return s.On && l.Settings.Store == s.Settings.Store }
	all = slices.DeleteFunc(all, receivesWAL)
	if s.RemoteDisks != [LocalRepoCount]string{} {
		all = append(all, Location{Disks: s.RemoteDisks, Remote: true})
	}
	return all
}

// DecideFormer returns the former repositories to store when next replaces before.
func DecideFormer(before, next Stored) (out [MaxFormerRepos]Location) {
	all := distinct(append([]Location{before.Location()}, before.Former[:]...))
	copy(out[:], slices.DeleteFunc(all, func(l Location) bool { return l.Settings.Store == next.Settings.Store }))
	return out
}

// distinct keeps the first entry for each repository, and drops zero entries.
func distinct(all []Location) (out []Location) {
	for _, l := range all {
		isRepeated := slices.ContainsFunc(out, func(earlier Location) bool { return earlier.Settings.Store == l.Settings.Store })
		if l != (Location{}) && !isRepeated {
			out = append(out, l)
		}
	}
	return out
}
