package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// SettingsResult is the result of a [SettingsRequest].
type SettingsResult struct {
	SettingsPlan
	Change  int64    `json:"change,omitempty"`  // change number; 0 if nothing changed
	Taken   []string `json:"taken,omitempty"`   // nodes that have the new settings
	Silent  []string `json:"silent,omitempty"`  // unresponsive nodes; they apply the change when they return
	Pending []string `json:"pending,omitempty"` // nodes whose PostgreSQL needs a restart for it
}

// SettingsHistory holds the current settings and past changes.
type SettingsHistory struct {
	Now     cluster.Settings         `json:"now"`
	Changes []cluster.SettingsChange `json:"changes"` // the oldest first
}

// SettingsHistory returns the retained settings changes.
func (l *Local) SettingsHistory(ctx context.Context) (SettingsHistory, error) {
	return fetch[SettingsHistory](ctx, l, http.MethodGet, "/v1/config/history", nil)
}

// SettingsRequest asks for a settings change. Set exactly one of Changes, Document (all settings) and Rollback (return to the
// state before that change number).
type SettingsRequest struct {
	Node     string          `json:"node,omitempty"` // scope of Changes; "" = cluster-wide
	Changes  []config.Change `json:"changes,omitempty"`
	Document string          `json:"document,omitempty"` // YAML, in the format of SettingsDocument
	Rollback int64           `json:"rollback,omitempty"`
	// Rev, if nonzero, is the expected revision. The request is refused if the settings have changed since.
	Rev int64 `json:"rev,omitempty"`
}

// SettingsPlan previews a [SettingsRequest].
type SettingsPlan struct {
	Rev      int64         `json:"rev"` // settings revision that the plan is based on
	Diff     []config.Diff `json:"diff"`
	Warnings []string      `json:"warnings,omitempty"`
	Restart  []string      `json:"restart,omitempty"` // parameters that need a restart of PostgreSQL
	On       []string      `json:"on,omitempty"`      // nodes that need the restart
	// Smaller lists the parameters in Restart that the primary must apply before its replicas can.
	Smaller []string `json:"smaller,omitempty"`
}

// Plan returns the human-readable form of p.
func (p SettingsPlan) Plan() Plan {
	out := Plan{Title: "Change the settings", Steps: config.FormatDiffs(p.Diff)}
	for _, w := range p.Warnings {
		out.Steps = append(out.Steps, "note: "+w)
	}
	if len(p.On) > 0 {
		out.Warning = fmt.Sprintf("%s needs a restart of PostgreSQL on %s.", strings.Join(p.Restart, ", "), strings.Join(p.On, ", "))
	}
	return out
}

// PlanSettings previews req without applying it.
func (l *Local) PlanSettings(ctx context.Context, req SettingsRequest) (SettingsPlan, error) {
	return fetch[SettingsPlan](ctx, l, http.MethodPost, "/v1/config/plan", req)
}

// SettingsView holds all current settings.
type SettingsView struct {
	Rev    int64          `json:"rev"`
	Values []config.Value `json:"values"`
	Nodes  []string       `json:"nodes"` // the data nodes
	// Silent lists unresponsive data nodes, which Values omits.
	Silent []string `json:"silent,omitempty"`
}

// Settings returns the current settings.
func (l *Local) Settings(ctx context.Context) (SettingsView, error) {
	return fetch[SettingsView](ctx, l, http.MethodGet, "/v1/config", nil)
}

// SettingsDocument holds all editable settings as commented YAML.
type SettingsDocument struct {
	Rev  int64  `json:"rev"`
	Text string `json:"text"`
}

// SettingsDocument returns the settings for an editor.
func (l *Local) SettingsDocument(ctx context.Context) (SettingsDocument, error) {
	return fetch[SettingsDocument](ctx, l, http.MethodGet, "/v1/config/document", nil)
}

// SettingsState describes how far a data node has applied the settings.
type SettingsState struct {
	// Rev is the etcd revision of the applied settings.
	Rev      int64    `json:"rev"`
	Problems []string `json:"problems,omitempty"` // from the components that apply settings
	// Parameters are set by pgha on this node. Foreign are set outside pgha.
	Parameters []patroni.Parameter `json:"parameters"`
	Foreign    []ForeignParameter  `json:"foreign,omitempty"`
	Memory     uint64              `json:"memory"`            // bytes of memory that PostgreSQL is tuned for
	Settings   []PostgresSetting   `json:"settings"`          // pg_settings; empty if PostgreSQL does not respond
	Shut       string              `json:"shut,omitempty"`    // PostgreSQL's error while it rejects all new sessions
	HBALoaded  bool                `json:"hba_loaded"`        // PostgreSQL has read the pg_hba.conf that the settings ask for
	HBAErrors  []string            `json:"hba_errors"`        // errors that PostgreSQL found in pg_hba.conf
	Primary    bool                `json:"primary,omitempty"` // PostgreSQL is not a standby
	// LogicalSlots are the names of its logical replication slots, which outlive a
	// restart.
	LogicalSlots []string `json:"logical_slots,omitempty"`
	// Slots counts all persistent replication slots, and Prepared the prepared transactions. Both survive a restart.
	Slots    int `json:"slots,omitempty"`
	Prepared int `json:"prepared,omitempty"`
}

// ForeignParameter is a PostgreSQL parameter set outside pgha.
type ForeignParameter struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	Where string `json:"where"`
}

// WhereInitdb is the Where of parameters that predate pgha: set by initdb or in an adopted database's configuration.
const WhereInitdb = "postgresql.base.conf"

// PostgresSetting is a row of pg_settings.
type PostgresSetting struct {
	Name    string `json:"name"`
	Setting string `json:"setting"` // in Unit
	Shown   string `json:"shown"`   // as SHOW prints it
	Unit    string `json:"unit,omitempty"`
	Context string `json:"context"` // "postmaster" needs a restart
	Source  string `json:"source"`
	File    string `json:"file,omitempty"` // source file
	Pending bool   `json:"pending,omitempty"`
}

// Parameter returns the pg_settings row for name, ignoring case.
func (s SettingsState) Parameter(name string) (PostgresSetting, bool) {
	i := slices.IndexFunc(s.Settings, func(p PostgresSetting) bool { return strings.EqualFold(p.Name, name) })
	if i < 0 {
		return PostgresSetting{}, false
	}
	return s.Settings[i], true
}
