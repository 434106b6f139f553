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

// SettingsResult is what a change of the settings came to.
type SettingsResult struct {
	SettingsPlan
	Change  int64    `json:"change,omitempty"`  // its number; 0 when nothing was to change
	Taken   []string `json:"taken,omitempty"`   // nodes that have the new settings
	Silent  []string `json:"silent,omitempty"`  // nodes that did not answer: they follow when they are back
	Pending []string `json:"pending,omitempty"` // nodes whose PostgreSQL needs a restart for it
}

// SettingsHistory is what has been changed, and what the settings are now.
type SettingsHistory struct {
	Now     cluster.Settings         `json:"now"`
	Changes []cluster.SettingsChange `json:"changes"` // the oldest first
}

// SettingsHistory returns the changes of the settings that are kept.
func (l *Local) SettingsHistory(ctx context.Context) (SettingsHistory, error) {
	var h SettingsHistory
	return h, l.Call(ctx, http.MethodGet, "/v1/config/history", nil, &h)
}

// SettingsRequest asks for a change of the settings: by Changes, by a Document of
// all settings, or by going back to before change Rollback; one of the three.
type SettingsRequest struct {
	Node     string          `json:"node,omitempty"` // whose settings Changes are about; "" = the cluster's
	Changes  []config.Change `json:"changes,omitempty"`
	Document string          `json:"document,omitempty"` // YAML, as SettingsDocument gives it
	Rollback int64           `json:"rollback,omitempty"`
	// Rev, unless 0, is the revision that the request was made for: it is refused
	// when the settings have changed since.
	Rev int64 `json:"rev,omitempty"`
}

// SettingsPlan is what a request would change.
type SettingsPlan struct {
	Rev      int64         `json:"rev"` // of the settings that it is for
	Diff     []config.Diff `json:"diff"`
	Warnings []string      `json:"warnings,omitempty"`
	Restart  []string      `json:"restart,omitempty"` // parameters that need a restart of PostgreSQL
	On       []string      `json:"on,omitempty"`      // nodes on which
	// Smaller are those of Restart that the primary has to take before its replicas can.
	Smaller []string `json:"smaller,omitempty"`
}

// Plan tells it in words.
func (p SettingsPlan) Plan() Plan {
	out := Plan{Title: "Change the settings", Steps: config.Lines(p.Diff)}
	for _, w := range p.Warnings {
		out.Steps = append(out.Steps, "note: "+w)
	}
	if len(p.On) > 0 {
		out.Warning = fmt.Sprintf("%s needs a restart of PostgreSQL on %s.", strings.Join(p.Restart, ", "), strings.Join(p.On, ", "))
	}
	return out
}

// PlanSettings says what a request would change, and changes nothing.
func (l *Local) PlanSettings(ctx context.Context, req SettingsRequest) (SettingsPlan, error) {
	var p SettingsPlan
	return p, l.Call(ctx, http.MethodPost, "/v1/config/plan", req, &p)
}

// SettingsView is all settings as they are now.
type SettingsView struct {
	Rev    int64          `json:"rev"`
	Values []config.Value `json:"values"`
	Nodes  []string       `json:"nodes"` // the data nodes
	// Silent names data nodes that did not answer; nothing of them is in Values.
	Silent []string `json:"silent,omitempty"`
}

// Settings returns the settings as they are now.
func (l *Local) Settings(ctx context.Context) (SettingsView, error) {
	var v SettingsView
	return v, l.Call(ctx, http.MethodGet, "/v1/config", nil, &v)
}

// SettingsDocument is all settings that can be changed, as YAML with comments.
type SettingsDocument struct {
	Rev  int64  `json:"rev"`
	Text string `json:"text"`
}

// SettingsDocument returns the settings for an editor.
func (l *Local) SettingsDocument(ctx context.Context) (SettingsDocument, error) {
	var d SettingsDocument
	return d, l.Call(ctx, http.MethodGet, "/v1/config/document", nil, &d)
}

// SettingsState is how far a data node has followed the settings.
type SettingsState struct {
	// Rev is etcd's revision of the settings that the node has taken.
	Rev      int64    `json:"rev"`
	Problems []string `json:"problems,omitempty"` // of the parts that follow settings
	// Parameters are those that pgha sets on this node, Foreign those that are
	// somebody else's doing.
	Parameters []patroni.Parameter `json:"parameters"`
	Foreign    []ForeignParameter  `json:"foreign,omitempty"`
	Memory     uint64              `json:"memory"`            // what PostgreSQL is sized to, in bytes
	Settings   []PostgresSetting   `json:"settings"`          // the catalogue; none while PostgreSQL does not answer
	Shut       string              `json:"shut,omitempty"`    // what PostgreSQL says to each new session, while it lets nobody in
	HBALoaded  bool                `json:"hba_loaded"`        // PostgreSQL has read the pg_hba.conf that the settings ask for
	HBAErrors  []string            `json:"hba_errors"`        // of pg_hba.conf, as PostgreSQL reads it
	Primary    bool                `json:"primary,omitempty"` // its PostgreSQL is no standby
	// LogicalSlots are the names of its logical replication slots, which outlive a
	// restart.
	LogicalSlots []string `json:"logical_slots,omitempty"`
	// Slots counts all that outlive a restart, Prepared the transactions that do.
	Slots    int `json:"slots,omitempty"`
	Prepared int `json:"prepared,omitempty"`
}

// ForeignParameter has a value that is not pgha's.
type ForeignParameter struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	Where string `json:"where"`
}

// WhereInitdb is the Where of what was set before pgha: by initdb, or in the
// configuration of a database that was adopted.
const WhereInitdb = "postgresql.base.conf"

// PostgresSetting is a row of pg_settings.
type PostgresSetting struct {
	Name    string `json:"name"`
	Setting string `json:"setting"` // in Unit
	Shown   string `json:"shown"`   // as SHOW prints it
	Unit    string `json:"unit,omitempty"`
	Context string `json:"context"` // "postmaster" needs a restart
	Source  string `json:"source"`
	File    string `json:"file,omitempty"` // that set it
	Pending bool   `json:"pending,omitempty"`
}

// Parameter returns the catalogue's row of a parameter, in any case.
func (s SettingsState) Parameter(name string) (PostgresSetting, bool) {
	i := slices.IndexFunc(s.Settings, func(p PostgresSetting) bool { return strings.EqualFold(p.Name, name) })
	if i < 0 {
		return PostgresSetting{}, false
	}
	return s.Settings[i], true
}
