package api

import "time"

// SiteMoveRequest asks to make the site of the local node active.
type SiteMoveRequest struct {
	// AllowDataLoss permits a forced move if the primary's site does not answer.
	AllowDataLoss bool `json:"allow_data_loss,omitempty"`
}

// SiteMoveResult is the result of a [SiteMoveRequest].
type SiteMoveResult struct {
	From       string `json:"from"` // a site
	To         string `json:"to"`
	Leader     string `json:"leader"`
	Generation uint64 `json:"generation"`
	Forced     bool   `json:"forced"`
	// Paused is how long the switchover of a planned move interrupted writes, in nanoseconds.
	Paused time.Duration `json:"paused,omitempty"`
	// LostAfter is set after a forced move, if known: only commits acknowledged after this time can be missing.
	LostAfter time.Time `json:"lost_after,omitzero"`
}
