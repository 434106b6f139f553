// Package setup turns a host into a node and back. It implements pgha init, init --restore, join, up, leave and reset.
//
// A command validates its input and asks for confirmation before it changes the host. If a later step fails, the command either rolls
// back or leaves a state from which the same command can resume. Init, Join and Up are idempotent.
package setup

import (
	"context"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/model/config"
)

// Prompter is the user interface of a setup command.
type Prompter interface {
	// Progress reports one step.
	Progress(format string, args ...any)
	// Warn reports an error that does not end the command.
	Warn(err error)
	// Locked reports that the command has taken the setup lock.
	Locked()
	// CheckConfirm returns an error if Confirm would fail for lack of a terminal.
	CheckConfirm() error
	// Confirm returns nil if the operator agrees. It does not ask in a dry run.
	Confirm(question string) error
	// Ready reports the result. It is a callback because a command that runs the daemon returns only at shutdown.
	Ready(Result) error
}

// Setup runs one setup command on this host.
type Setup struct {
	Prompter
	Command string // names the command in the setup log, without secrets
	Paths   config.Paths
	DryRun  bool     // return a DryRunError instead of changing the host
	PGDG    apt.PGDG // the source of a PostgreSQL version that apt lacks
	// Foreground runs the daemon in this process. If it is nil, the daemon runs as a systemd unit.
	Foreground func(context.Context) error
	// Diagnose returns why the daemon is down, with a remedy.
	Diagnose func(context.Context) error

	sys      system
	lock     *config.SetupLock // nil unless this command holds it
	followed config.SetupRun   // the last command for which this one has waited
}

// New returns a Setup for this host.
func New(p Prompter) *Setup {
	return &Setup{Prompter: p, Paths: config.DefaultPaths(), sys: localSystem}
}

// DryRunError ends a successful dry run.
type DryRunError struct{ Plan api.Plan }

// Error implements error.
func (e DryRunError) Error() string { return "dry run: " + e.Plan.Title }

// dryRun returns a DryRunError with one step for each line of text.
func dryRun(title, text string) error {
	return DryRunError{api.Plan{Title: title, Steps: strings.Split(strings.TrimSpace(text), "\n")}}
}

// Result describes a running node. It is the --json output of init and up.
type Result struct {
	Cluster   string   `json:"cluster"`
	ClusterID string   `json:"cluster_id"`
	Node      string   `json:"node"`
	CA        string   `json:"ca"`
	ReadWrite []string `json:"read_write"`
	Changed   bool     `json:"changed"`
	// Only a new cluster has tokens, and only for roles without a shared secret.
	JoinToken    *api.TokenAnswer    `json:"join_token,omitempty"`
	WitnessToken *api.TokenAnswer    `json:"witness_token,omitempty"`
	Settings     *api.SettingsResult `json:"settings,omitempty"` // changes that Up has applied

	Status                      api.Status `json:"-"`
	Repeated                    bool       `json:"-"` // init or join found that the host is the requested node already
	JoinCommand, WitnessCommand string     `json:"-"` // to run on the next hosts of a new cluster
	Expires                     time.Time  `json:"-"` // of the token or secret in JoinCommand
}
