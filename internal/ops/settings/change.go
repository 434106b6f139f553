package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

const (
	// applyTimeout is how long the nodes have to apply a change.
	applyTimeout = 2 * time.Minute
	// maxStoreAttempts limits replanning after concurrent changes.
	maxStoreAttempts = 5
)

// change stores new settings and waits until the nodes have applied them.
func (m *Manager) change(ctx context.Context, _ *node.Node, o *ops.Run, r api.SettingsRequest) (api.SettingsResult, error) {
	p, change, err := m.storeConfig(ctx, o, r)
	if err != nil {
		return api.SettingsResult{}, err
	}
	result := api.SettingsResult{SettingsPlan: p.SettingsPlan, Change: change.ID}
	if err := m.revertPatroniDrift(ctx, o, r); err != nil {
		return api.SettingsResult{}, err
	}
	if len(p.Diff) == 0 {
		o.Report("the settings already have these values")
		return result, nil
	}
	o.IfAborted("change %d is stored, and the nodes apply it automatically; pgha config rollback %d reverts it", change.ID, change.ID)
	rejection, err := m.awaitConfig(ctx, o, p, &result, p.storedRev)
	if err != nil {
		return api.SettingsResult{}, err
	}
	if rejection == "" {
		rejection = m.hbaRejection(ctx, p)
	}
	if rejection != "" {
		return api.SettingsResult{}, m.rollBack(ctx, o, p, change, p.storedRev, rejection)
	}
	if err := m.tryFloating(ctx, o, p); err != nil {
		return api.SettingsResult{}, m.rollBack(ctx, o, p, change, p.storedRev, err.Error())
	}
	o.IfAborted("")
	return result, nil
}

// revertPatroniDrift restores shared parameters that were edited directly in Patroni's configuration, if the request sets them to
// the value that pgha already has.
func (m *Manager) revertPatroniDrift(ctx context.Context, o *ops.Run, r api.SettingsRequest) error {
	w := m.n.World()
	cfg := m.programs.PatroniConfig(w)
	values, drifted := patroni.SharedParameters(w.View.Config, cfg)
	parameters := map[string]any{}
	for _, c := range r.Changes {
		name := strings.ToLower(strings.TrimPrefix(c.Key, config.ParameterPrefix))
		if c.Op == config.ChangeSet && drifted[name] && cfg.Postgres[name] == c.Value {
			o.Report("%s was changed to %s in Patroni's configuration: resetting it to %s", name, values[name], c.Value)
			parameters[name] = c.Value
		}
	}
	if len(parameters) == 0 {
		return nil
	}
	return m.n.PatroniAt(w, m.n.Config.Address, m.n.Config.Ports.Patroni).PatchConfig(ctx,
		map[string]any{"postgresql": map[string]any{"parameters": parameters}})
}

// storeConfig plans and stores a change. After a concurrent change it plans again, unless the request is tied to the earlier revision.
func (m *Manager) storeConfig(ctx context.Context, o *ops.Run, r api.SettingsRequest) (*plan, cluster.SettingsChange, error) {
	for attempt := 1; ; attempt++ {
		p, err := m.planConfig(ctx, r)
		if err != nil || len(p.Diff) == 0 {
			return p, cluster.SettingsChange{}, err
		}
		for _, w := range p.Warnings {
			o.Report("note: %s", w)
		}
		if err := m.preparePoolers(ctx, o, p); err != nil {
			return nil, cluster.SettingsChange{}, err
		}
		lines := config.FormatDiffs(p.Diff)
		if r.Rollback != 0 {
			lines = append(lines, fmt.Sprintf("(back to before change %d)", r.Rollback))
		}
		store, err := m.n.Store()
		if err != nil {
			return nil, cluster.SettingsChange{}, err
		}
		change, rev, err := store.ChangeSettings(ctx, p.before, p.next, p.Rev, cluster.SettingsChange{Actor: o.Actor(), What: lines})
		if errors.Is(err, cluster.ErrConflict) && attempt < maxStoreAttempts {
			continue
		}
		if err != nil {
			return nil, change, err
		}
		for _, line := range lines {
			o.Report("%s", line)
		}
		m.n.Event(api.EventConfig, "", o.Actor(), "change %d of the settings: %s", change.ID, strings.Join(lines, "; "))
		m.n.Wake()
		p.storedRev = rev
		return p, change, nil
	}
}

// awaitConfig waits until every reachable data node has applied the settings. rejection is set if they break a PostgreSQL server.
func (m *Manager) awaitConfig(
	ctx context.Context, o *ops.Run, p *plan, result *api.SettingsResult, rev int64,
) (rejection string, err error) {
	deadline := time.Now().Add(applyTimeout)
	err = poll.Report(ctx, o, 300*time.Millisecond, "wait until the settings are applied",
		func(ctx context.Context) (string, bool, error) {
			states := m.nodeStates(ctx)
			missing, timedOut := m.describePendingNodes(states, p, result, rev), time.Now().After(deadline)
			rejection = p.outageReason(states, rev, timedOut)
			switch {
			case rejection != "":
				return "", true, nil
			case missing == "":
				o.Report("applied on %s", strings.Join(result.Taken, " and "))
				return "", true, nil
			case timedOut:
				return "", false, &cluster.Error{Code: cluster.CodeUnavailable,
					Message: fmt.Sprintf("not applied within %s: %s", applyTimeout, missing)}
			}
			return "for " + missing, false, nil
		})
	return rejection, err
}

// outageReason describes a PostgreSQL server that stopped serving with the change, or returns "". An unresponsive server may be
// restarting, so it counts only after the timeout.
func (p *plan) outageReason(states map[string]api.SettingsState, rev int64, timedOut bool) string {
	for _, name := range slices.Sorted(maps.Keys(states)) {
		s := states[name]
		switch {
		case !p.wasServing[name] || len(s.Settings) > 0 || s.Rev < rev:
		case s.Shut != "":
			return fmt.Sprintf("PostgreSQL on %s rejects all connections with this change: %s", name, s.Shut)
		case timedOut:
			return fmt.Sprintf("PostgreSQL on %s has not answered since (%s)", name, strings.Join(s.Problems, "; "))
		}
	}
	return ""
}

// describePendingNodes lists the reachable nodes that have not applied the settings, with reasons, or returns "". It records each
// node's progress in result.
func (m *Manager) describePendingNodes(states map[string]api.SettingsState, p *plan, result *api.SettingsResult, rev int64) string {
	var missing []string
	result.Taken, result.Silent, result.Pending = nil, nil, nil
	for _, name := range m.n.DataNodes() {
		s, ok := states[name]
		if !ok {
			result.Silent = append(result.Silent, name)
			continue
		}
		if reason := pendingReason(s, rev, p.wanted[name], p.wasServing[name]); reason != "" {
			missing = append(missing, fmt.Sprintf("%s (%s)", name, reason))
			continue
		}
		if row, ok := s.Parameter("synchronous_standby_names"); ok && s.Primary {
			if reason := pendingReplicationMode(p.next, row.Setting); reason != "" {
				missing = append(missing, fmt.Sprintf("%s (%s)", name, reason))
				continue
			}
		}
		result.Taken = append(result.Taken, name)
		if slices.ContainsFunc(result.Restart, func(parameter string) bool {
			row, ok := s.Parameter(parameter)
			return ok && row.Setting != p.wanted[name][parameter]
		}) {
			result.Pending = append(result.Pending, name)
		}
	}
	if reason := m.pendingDynamicConfig(); reason != "" {
		missing = append(missing, fmt.Sprintf("the cluster-wide parameters (%s)", reason))
	}
	return strings.Join(missing, ", ")
}

// pendingReplicationMode says how the primary's synchronous_standby_names contradicts the settings, or returns "".
func pendingReplicationMode(s cluster.Settings, standbyNames string) string {
	if standbyNames == postgres.StandInSetting {
		standbyNames = ""
	}
	switch {
	case s.Async && standbyNames != "", !s.Strict && standbyNames == patroni.AbsentStandby:
		return "commits still wait for " + standbyNames
	case s.Strict && standbyNames == "":
		return "commits do not wait for a replica yet"
	}
	return ""
}

// pendingReason explains why a node has not applied the settings yet, or returns "". wasServing is whether its PostgreSQL
// responded before the change.
func pendingReason(s api.SettingsState, rev int64, wanted map[string]string, wasServing bool) string {
	if s.Rev < rev {
		if len(s.Problems) > 0 {
			return strings.Join(s.Problems, "; ")
		}
		return "in progress"
	}
	if len(s.Settings) == 0 {
		if wasServing {
			return "its PostgreSQL does not answer any more"
		}
		return overrideReason(s, wanted) // otherwise PostgreSQL applies them at startup
	}
	if !s.HBALoaded {
		return "it has not loaded its pg_hba.conf yet"
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		row, ok := s.Parameter(name)
		switch {
		case !ok || row.Setting == wanted[name] || row.Pending:
		case strings.HasSuffix(row.File, "/postgresql.auto.conf"):
			return fmt.Sprintf("%s is overridden with %s by ALTER SYSTEM: ALTER SYSTEM RESET %s", name, row.Shown, name)
		case mayNeverMatch(row, wanted[name]):
		default:
			return fmt.Sprintf("%s is still %s there", name, row.Shown)
		}
	}
	return ""
}

// overrideReason names a parameter that a stopped server will take from ALTER SYSTEM instead, or returns "".
func overrideReason(s api.SettingsState, wanted map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		isOverride := func(f api.ForeignParameter) bool {
			isConfigured := func(p patroni.Parameter) bool { return strings.EqualFold(p.Name, name) && p.Value == f.Value }
			return f.Where == programs.WhereAlterSystem && strings.EqualFold(f.Name, name) &&
				f.Value != wanted[name] && !slices.ContainsFunc(s.Parameters, isConfigured)
		}
		if i := slices.IndexFunc(s.Foreign, isOverride); i >= 0 {
			return fmt.Sprintf("%s is overridden with %s by ALTER SYSTEM, and PostgreSQL is down: delete its line from %s in the data directory",
				name, s.Foreign[i].Value, patroni.AutoConf)
		}
	}
	return ""
}

// mayNeverMatch reports whether pgha's session may never show a parameter's configured value.
func mayNeverMatch(row api.PostgresSetting, wanted string) bool {
	switch {
	case row.Source == "override": // computed at startup
	case row.Context == "postmaster" && wanted == "-1": // likewise, with an unchanged result
	case slices.Contains([]string{"user", "database", "database user"}, row.Source): // the superuser's own setting takes precedence
	case strings.Contains(row.Name, "."): // extensions have their own formats
	case row.Setting == "(disabled)": // archive_command, as an older pgha reads it
	default:
		return false
	}
	return true
}

// pendingDynamicConfig explains why Patroni's dynamic configuration does not match the settings yet, or returns "".
func (m *Manager) pendingDynamicConfig() string {
	w := m.n.World()
	if !w.ViewFresh || w.View.Config == nil {
		return "it cannot be read now"
	}
	if len(patroni.DynamicPatch(w.View.Config, m.programs.PatroniConfig(w))) > 0 {
		return "update pending"
	}
	return ""
}

// hbaRejection returns the errors of a server that rejected the new pg_hba.conf and so keeps the old rules.
func (m *Manager) hbaRejection(ctx context.Context, p *plan) string {
	if !slices.ContainsFunc(p.Diff, func(d config.Diff) bool { return d.Key == "hba" || d.Key == "clients" }) {
		return ""
	}
	states := m.nodeStates(ctx)
	for _, name := range slices.Sorted(maps.Keys(states)) {
		if errs := states[name].HBAErrors; len(errs) > 0 {
			return fmt.Sprintf("%s refuses pg_hba.conf: %s", name, strings.Join(errs, "; "))
		}
	}
	return ""
}

// rollBack undoes a stored change that did not work, unless the settings have changed again.
func (m *Manager) rollBack(ctx context.Context, o *ops.Run, p *plan, c cluster.SettingsChange, rev int64, reason string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	after := p.next
	after.Change = c.ID
	store, err := m.n.Store()
	if err != nil {
		return fmt.Errorf("%s; the rollback failed: %w", reason, err)
	}
	undo, _, err := store.ChangeSettings(ctx, after, p.before, rev, cluster.SettingsChange{
		Actor: api.ActorPgha, What: []string{fmt.Sprintf("(back to before change %d: %s)", c.ID, reason)},
	})
	if err != nil {
		return fmt.Errorf("%s; the rollback failed: %w", reason, err)
	}
	m.n.Event(api.EventConfig, "", api.ActorPgha, "change %d of the settings rolls back change %d: %s", undo.ID, c.ID, reason)
	m.n.Wake()
	o.IfAborted("the settings are as before (change %d rolled back change %d)", undo.ID, c.ID)
	return &cluster.Error{Code: cluster.CodeBadRequest, Message: reason}
}

func (m *Manager) configHistoryHandler(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
	defer cancel()
	h, err := func() (h api.SettingsHistory, err error) {
		store, err := m.n.Store()
		if err != nil {
			return h, err
		}
		h.Now, _, err = store.Settings(ctx)
		if err != nil {
			return h, err
		}
		h.Changes, err = store.SettingsHistory(ctx)
		return h, err
	}()
	api.Reply(w, h, err)
}

// poolerWarnings warns about clients that the pooler would lock out or break.
func poolerWarnings(before, next cluster.Settings) (warnings []string) {
	for _, rule := range next.HBA {
		needsCertificate := strings.HasSuffix(rule, " cert") || strings.Contains(rule, " clientcert=")
		if needsCertificate && next.Pooler != "" && (before.Pooler == "" || !slices.Contains(before.HBA, rule)) {
			warnings = append(warnings, fmt.Sprintf("the pooler accepts no client certificates, so the rule %q locks its users out of the "+
				"read-write port. Connect them to the direct port (pgha config set direct_port=5434)", rule))
		}
	}
	if next.Pooler == "" || before.Pooler != "" {
		return warnings
	}
	return append(warnings, "PgBouncer refuses clients with settings in their connection string, such as search_path "+
		"(JDBC's currentSchema), statement_timeout or options; PgBouncer 1.26 accepts search_path, but loses it without an error "+
		"before PostgreSQL 18. Give those settings to the user first, as with ALTER ROLE app SET search_path = app")
}

// PreparePoolerTask makes sure that PgBouncer can run on a node.
var PreparePoolerTask = node.Task[node.None, node.None]{Name: "prepare-pooler", Timeout: programs.PackagesTimeout}

// preparePoolers prepares every reachable data node before the pooler is enabled. A node that cannot run it fails the change. An
// unreachable node catches up later.
func (m *Manager) preparePoolers(ctx context.Context, o *ops.Run, p *plan) error {
	if p.next.Pooler == "" || p.before.Pooler != "" {
		return nil
	}
	o.Report("preparing PgBouncer on the data nodes")
	for name, a := range PreparePoolerTask.RunOnAll(ctx, m.n, node.None{}) {
		var refusal *cluster.Error
		if errors.As(a.Err, &refusal) {
			return refusal
		}
		if a.Err != nil {
			o.Report("%s does not answer, and applies the change when it is back", name)
		}
	}
	return nil
}
