package api

import "time"

// StoreLook is the result of a data node's backup repository check, for pgha doctor.
type StoreLook struct {
	On bool `json:"on"`
	// Problem explains why this node cannot read the repository, and gives a remedy.
	Problem string `json:"problem,omitempty"`
	// TemporaryDir is the repository's directory if that is on Azure's temporary disk.
	TemporaryDir string `json:"temporary_dir,omitempty"`
	// NoRoom explains why the next full backup will not fit; empty if it fits or the free space is unknown.
	NoRoom string `json:"no_room,omitempty"`
	// GivesWay names the oldest backup if it must be deleted early to free that space.
	GivesWay string `json:"gives_way,omitempty"`
	// KeyEnds is when the repository credentials expire; zero if never or unknown.
	KeyEnds time.Time `json:"key_ends,omitzero"`
}
