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
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

const (
	// settingsWait is how long the nodes have for taking changed settings.
	settingsWait = 2 * time.Minute
	// settingsRetries is how often a change is worked out anew because another
	// one came first.
	settingsRetries = 5
)

// change changes the settings of all nodes and waits until they have
// taken them.
func (n *Settings) change(ctx context.Context, _ *node.Node, o *ops.Run, r api.SettingsRequest) (api.SettingsResult, error) {
	p, change, rev, err := n.storeConfig(ctx, o, r)
	if err != nil {
		return api.SettingsResult{}, err
	}
	result := api.SettingsResult{SettingsPlan: p.SettingsPlan, Change: change.ID}
	if err := n.reassert(ctx, o, r); err != nil {
		return api.SettingsResult{}, err
	}
	if len(p.Diff) == 0 {
		o.Report("the settings are so already")
		return result, nil
	}
	o.IfAborted("change %d is stored, and the nodes follow it by themselves; pgha config rollback %d takes it back", change.ID, change.ID)
	refused, err := n.awaitConfig(ctx, o, p, &result, rev)
	if err != nil {
		return api.SettingsResult{}, err
	}
	if refused == "" {
		refused = n.refusedRules(ctx, p)
	}
	if refused != "" {
		return api.SettingsResult{}, n.takeBack(ctx, o, p, change, rev, refused)
	}
	o.IfAborted("")
	return result, nil
}

// reassert puts shared parameters that are set to what pgha has already, and were
// changed in Patroni's configuration behind its back, there again.
func (n *Settings) reassert(ctx context.Context, o *ops.Run, r api.SettingsRequest) error {
	w := n.World()
	cfg := n.programs.PatroniConfig(w)
	values, foreign := patroni.SharedParameters(w.View.Config, cfg)
	parameters := map[string]any{}
	for _, c := range r.Changes {
		name := strings.ToLower(strings.TrimPrefix(c.Key, config.ParameterPrefix))
		if c.Op == config.ChangeSet && foreign[name] && cfg.Postgres[name] == c.Value {
			o.Report("%s was changed to %s in Patroni's configuration: putting it back to %s", name, values[name], c.Value)
			parameters[name] = c.Value
		}
	}
	if len(parameters) == 0 {
		return nil
	}
	return n.PatroniAt(w, n.Config.Address, n.Config.Ports.Patroni).PatchConfig(ctx, map[string]any{"postgresql": map[string]any{"parameters": parameters}})
}

// storeConfig plans and stores a change. A change that came first makes it plan
// anew, unless the request was for the state before that.
func (n *Settings) storeConfig(ctx context.Context, o *ops.Run, r api.SettingsRequest) (*plan, cluster.SettingsChange, int64, error) {
	for try := 1; ; try++ {
		p, err := n.planConfig(ctx, r)
		if err != nil || len(p.Diff) == 0 {
			return p, cluster.SettingsChange{}, 0, err
		}
		if err := n.preparePoolers(ctx, o, p); err != nil {
			return nil, cluster.SettingsChange{}, 0, err
		}
		what := config.FormatDiffs(p.Diff)
		if r.Rollback != 0 {
			what = append(what, fmt.Sprintf("(back to before change %d)", r.Rollback))
		}
		store, err := n.Store()
		if err != nil {
			return nil, cluster.SettingsChange{}, 0, err
		}
		change, rev, err := store.ChangeSettings(ctx, p.before, p.next, p.Rev, cluster.SettingsChange{Actor: o.Actor(), What: what})
		if errors.Is(err, cluster.ErrConflict) && try < settingsRetries {
			continue
		}
		if err != nil {
			return nil, change, 0, err
		}
		for _, line := range what {
			o.Report("%s", line)
		}
		for _, w := range p.Warnings {
			o.Report("note: %s", w)
		}
		n.Event(api.EventConfig, "", o.Actor(), "change %d of the settings: %s", change.ID, strings.Join(what, "; "))
		n.Wake()
		return p, change, rev, nil
	}
}

// awaitConfig waits until every data node that answers has taken the settings, and says
// why a PostgreSQL cannot live with them.
func (n *Settings) awaitConfig(ctx context.Context, o *ops.Run, p *plan, result *api.SettingsResult, rev int64) (refused string, err error) {
	end := time.Now().Add(settingsWait)
	err = ops.PollUntil(ctx, o, 300*time.Millisecond, "wait until the settings are taken", func(ctx context.Context) (string, bool, error) {
		states := n.states(ctx)
		missing, late := n.notFollowed(states, p, result, rev), time.Now().After(end)
		refused = p.ended(states, rev, late)
		switch {
		case refused != "":
			return "", true, nil
		case missing == "":
			o.Report("taken by %s", strings.Join(result.Taken, " and "))
			return "", true, nil
		case late:
			return "", false, &cluster.Error{Code: cluster.CodeUnavailable, Message: fmt.Sprintf("not within %s: %s", settingsWait, missing)}
		}
		return "for " + missing, false, nil
	})
	return refused, err
}

// ended says whose PostgreSQL served before the change, and does not with it. One that is
// silent may be starting again, until the wait is over.
func (p *plan) ended(states map[string]api.SettingsState, rev int64, late bool) string {
	for _, name := range slices.Sorted(maps.Keys(states)) {
		s := states[name]
		switch {
		case !p.served[name] || len(s.Settings) > 0 || s.Rev < rev:
		case s.Shut != "":
			return fmt.Sprintf("PostgreSQL on %s lets nobody in with it: %s", name, s.Shut)
		case late:
			return fmt.Sprintf("PostgreSQL on %s has not answered since (%s)", name, strings.Join(s.Problems, "; "))
		}
	}
	return ""
}

// notFollowed says who has not taken the settings yet, and why, or "" when all that
// answer have. It notes in result who has.
func (n *Settings) notFollowed(states map[string]api.SettingsState, p *plan, result *api.SettingsResult, rev int64) string {
	var missing []string
	result.Taken, result.Silent, result.Pending = nil, nil, nil
	for _, name := range n.DataNodes() {
		s, ok := states[name]
		if !ok {
			result.Silent = append(result.Silent, name)
			continue
		}
		if why := lacks(s, rev, p.wanted[name], p.served[name]); why != "" {
			missing = append(missing, fmt.Sprintf("%s (%s)", name, why))
			continue
		}
		if row, ok := s.Parameter("synchronous_standby_names"); ok && s.Primary {
			if why := pendingReplicationMode(p.next, row.Setting); why != "" {
				missing = append(missing, fmt.Sprintf("%s (%s)", name, why))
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
	if why := n.dynamicMissing(); why != "" {
		missing = append(missing, fmt.Sprintf("Patroni's configuration (%s)", why))
	}
	return strings.Join(missing, ", ")
}

// pendingReplicationMode says how the primary's synchronous_standby_names contradicts the settings, or returns "".
func pendingReplicationMode(s cluster.Settings, standbyNames string) string {
	switch {
	case s.Async && standbyNames != "", !s.Strict && standbyNames == patroni.AbsentStandby:
		return "commits still wait for " + standbyNames
	case s.Strict && standbyNames == "":
		return "commits do not wait for a replica yet"
	}
	return ""
}

// lacks says what a node has not taken yet, or "". served is whether its PostgreSQL
// answered before the change.
func lacks(s api.SettingsState, rev int64, wanted map[string]string, served bool) string {
	if s.Rev < rev {
		if len(s.Problems) > 0 {
			return strings.Join(s.Problems, "; ")
		}
		return "it is about to"
	}
	if len(s.Settings) == 0 {
		if served {
			return "its PostgreSQL does not answer any more"
		}
		return "" // its PostgreSQL does not run: it starts with them
	}
	if !s.HBALoaded {
		return "it has not loaded its pg_hba.conf yet"
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		row, ok := s.Parameter(name)
		switch {
		case !ok || row.Setting == wanted[name] || row.Pending:
		case strings.HasSuffix(row.File, "/postgresql.auto.conf"):
			return fmt.Sprintf("%s is %s there by ALTER SYSTEM, which goes first: ALTER SYSTEM RESET %s", name, row.Shown, name)
		case differsForGood(row, wanted[name]):
		default:
			return fmt.Sprintf("%s is still %s there", name, row.Shown)
		}
	}
	return ""
}

// differsForGood says whether pgha's session may never show a parameter as it is in the
// configuration.
func differsForGood(row api.PostgresSetting, wanted string) bool {
	switch {
	case row.Source == "override": // PostgreSQL has worked it out at its start
	case row.Context == "postmaster" && wanted == "-1": // it does, and has not changed its mind
	case slices.Contains([]string{"user", "database", "database user"}, row.Source): // the superuser's own goes first
	case strings.Contains(row.Name, "."): // an extension writes it in its own way
	case row.Setting == "(disabled)": // archive_command, as an older pgha reads it
	default:
		return false
	}
	return true
}

// dynamicMissing says whether Patroni's configuration is not yet as the settings
// want it.
func (n *Settings) dynamicMissing() string {
	w := n.World()
	if !w.ViewFresh || w.View.Config == nil {
		return "it cannot be read now"
	}
	if len(patroni.DynamicPatch(w.View.Config, n.programs.PatroniConfig(w))) > 0 {
		return "it is about to be changed"
	}
	return ""
}

// refusedRules returns what a PostgreSQL says against its pg_hba.conf: it goes on
// with the one before.
func (n *Settings) refusedRules(ctx context.Context, p *plan) string {
	if !slices.ContainsFunc(p.Diff, func(d config.Diff) bool { return d.Key == "hba" || d.Key == "clients" }) {
		return ""
	}
	states := n.states(ctx)
	for _, name := range slices.Sorted(maps.Keys(states)) {
		if errs := states[name].HBAErrors; len(errs) > 0 {
			return fmt.Sprintf("%s refuses pg_hba.conf: %s", name, strings.Join(errs, "; "))
		}
	}
	return ""
}

// takeBack undoes a change that a PostgreSQL refused after all, unless somebody
// else has changed the settings meanwhile.
func (n *Settings) takeBack(ctx context.Context, o *ops.Run, p *plan, c cluster.SettingsChange, rev int64, why string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	after := p.next
	after.Change = c.ID
	store, err := n.Store()
	if err != nil {
		return fmt.Errorf("%s; it could not be taken back: %w", why, err)
	}
	undo, _, err := store.ChangeSettings(ctx, after, p.before, rev, cluster.SettingsChange{
		Actor: api.ActorPgha, What: []string{fmt.Sprintf("(back to before change %d: %s)", c.ID, why)},
	})
	if err != nil {
		return fmt.Errorf("%s; it could not be taken back: %w", why, err)
	}
	n.Event(api.EventConfig, "", api.ActorPgha, "change %d of the settings takes change %d back: %s", undo.ID, c.ID, why)
	n.Wake()
	o.IfAborted("the settings are as before (change %d took change %d back)", undo.ID, c.ID)
	return &cluster.Error{Code: cluster.CodeBadRequest, Message: why}
}

func (n *Settings) configHistoryHandler(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
	defer cancel()
	h, err := func() (h api.SettingsHistory, err error) {
		store, err := n.Store()
		if err != nil {
			return h, err
		}
		if h.Now, _, err = store.Settings(ctx); err != nil {
			return h, err
		}
		h.Changes, err = store.SettingsHistory(ctx)
		return h, err
	}()
	api.Reply(w, h, err)
}

// poolerWarnings tell whom the pooler locks out when it is switched on.
func poolerWarnings(before, next cluster.Settings) (warnings []string) {
	if next.Pooler == "transaction" && before.Pooler != next.Pooler {
		warnings = append(warnings, "the pooler resets each session after every transaction: pg_dump can write an incomplete dump, "+
			"and migration tools lose their locks. Connect them to the direct port (pgha config set direct_port=5434); see pgha help pooler")
	}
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
		"(JDBC's currentSchema), statement_timeout or options: give those to the user first, as with ALTER ROLE app SET search_path = app")
}

// PreparePoolerTask makes sure that PgBouncer can run on a node.
var PreparePoolerTask = node.Task[node.None, node.None]{Name: "prepare-pooler", Timeout: programs.PackagesTimeout}

// preparePoolers has every data node that answers get ready before the pooler is
// switched on. One that cannot run it refuses for all; one that is away follows
// when it is back.
func (n *Settings) preparePoolers(ctx context.Context, o *ops.Run, p *plan) error {
	if p.next.Pooler == "" || p.before.Pooler != "" {
		return nil
	}
	o.Report("preparing PgBouncer on the data nodes")
	for name, a := range PreparePoolerTask.RunOnAll(ctx, n.Node, node.None{}) {
		var no *cluster.Error
		if errors.As(a.Err, &no) {
			return no
		}
		if a.Err != nil {
			o.Report("%s does not answer, and follows when it is back", name)
		}
	}
	return nil
}
