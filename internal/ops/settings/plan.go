package settings

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/pg/patroni"
)

// readTimeout bounds the initial read of the settings.
const readTimeout = 30 * time.Second

// plan is an api.SettingsPlan with its inputs.
type plan struct {
	api.SettingsPlan
	before, next cluster.Settings
	wanted       map[string]map[string]string // by node: parameters as pg_settings will show them
	contexts     map[string]string            // by parameter in lower case
	wasServing   map[string]bool              // by node: PostgreSQL responded before the change
	floating     map[string]netip.Addr        // by node; nil unless a floating address is added
	storedRev    int64                        // the revision at which next was stored
}

// planConfig computes the changes of a request and validates them on the affected nodes.
func (m *Manager) planConfig(ctx context.Context, req api.SettingsRequest) (*plan, error) {
	store, err := m.n.Store()
	if err != nil {
		return nil, err
	}
	readCtx, cancel := context.WithTimeout(ctx, readTimeout) // the trial run has its own timeouts
	defer cancel()
	before, rev, err := store.Settings(readCtx)
	if err != nil {
		return nil, err
	}
	if req.Rev != 0 && req.Rev != rev {
		return nil, &cluster.Error{Code: cluster.CodeConflict,
			Message: fmt.Sprintf("the settings were changed concurrently (change %d): check pgha config history and try again", before.Change)}
	}
	p := &plan{SettingsPlan: api.SettingsPlan{Rev: rev}, before: before}
	p.next, err = m.requestedSettings(readCtx, store, before, req)
	if err != nil {
		return nil, err
	}
	w := m.n.World()
	backups := m.programs.PatroniConfig(w).Archive != ""
	archives := backups && (w.Backups == nil || !w.Backups.Default) // default backups yield to another archiver
	if req.Rollback != 0 && archives || req.Document != "" && backups {
		if err := p.preserveArchiving(req.Document != ""); err != nil {
			return nil, err
		}
	}
	p.next.Change = before.Change
	if err := cmp.Or(p.next.Validate(), config.CheckNewValues(before, p.next)); err != nil {
		return nil, config.BadRequest(err)
	}
	if err := checkMembers(before, p.next, w); err != nil {
		return nil, config.BadRequest(err)
	}
	if req.Rollback == 0 {
		added := slices.DeleteFunc(slices.Clone(p.next.HBA), func(r string) bool { return slices.Contains(before.HBA, r) })
		if err := cmp.Or(patroni.CheckHBAAddresses(added, m.n.World().DataAddrs()),
			patroni.CheckHBAShadowing(p.next.HBA, added)); err != nil {
			return nil, config.BadRequest(err)
		}
	}
	p.Diff = config.Compare(before, p.next)
	if err := m.checkNodes(p); err != nil {
		return nil, config.BadRequest(err)
	}
	if err := config.CheckLockoutRisk(before, p.next, node.MemberNames(m.n.World().Members)); err != nil {
		return nil, config.BadRequest(err)
	}
	if len(p.Diff) == 0 {
		return p, nil
	}
	p.Warnings = append(p.Warnings, poolerWarnings(before, p.next)...)
	p.Warnings = append(p.Warnings, logLanguageWarnings(before, p.next)...)
	m.warnOfTransactionPooling(ctx, p)
	p.Warnings = append(p.Warnings, PoolResetWarnings(before, p.next)...)
	if err := m.checkPoolSize(ctx, p); err != nil {
		return nil, config.BadRequest(err)
	}
	if err := checkArchiveChanges(p.changedParameters(), archives); err != nil {
		return nil, config.BadRequest(err)
	}
	if err := m.checkSlots(p); err != nil {
		return p, config.BadRequest(err)
	}
	m.warnOfHostEvents(p)
	warnOfUpdateWindow(p, m.n.World())
	if err := m.checkFloating(ctx, p); err != nil {
		return nil, config.BadRequest(err)
	}
	if err := m.checkDirectPort(ctx, p); err != nil {
		return nil, err
	}
	return p, m.checkParameters(ctx, p)
}

// checkMembers refuses settings that the cluster's members cannot follow: values that an older node lacks, and strict mode if no commit
// could ever be acknowledged.
func checkMembers(before, next cluster.Settings, w node.World) error {
	if next.Strict && !before.Strict && len(w.DataNodesIn(next.ActiveSite())) < 2 { // a remote node confirms no commit
		return errors.New("strict=on would make all writes wait, because the primary's site has one data node: " +
			"add another with pgha token create")
	}
	if change := config.NeedsOneVersion(before, next); change != "" {
		if err := node.RequireOneVersion(w.Members); err != nil {
			return fmt.Errorf("%s needs the same pgha on all nodes, but %w", change, err)
		}
	}
	return nil
}

func (m *Manager) requestedSettings(
	ctx context.Context, store *cluster.Store, current cluster.Settings, req api.SettingsRequest,
) (cluster.Settings, error) {
	switch {
	case req.Document != "":
		return config.ParseDocument(current, req.Document)
	case req.Rollback != 0:
		history, err := store.SettingsHistory(ctx)
		if err != nil {
			return current, err
		}
		c, err := findChange(history, req.Rollback)
		return c.Before, err
	case len(req.Changes) == 0:
		return current, config.BadRequest(errors.New("the request names no setting"))
	}
	return m.applyChanges(ctx, current, req)
}

func findChange(history []cluster.SettingsChange, id int64) (cluster.SettingsChange, error) {
	for _, c := range history {
		if c.ID == id {
			return c, nil
		}
	}
	retained := "the history is empty"
	if len(history) > 0 {
		retained = fmt.Sprintf("changes %d to %d are kept", history[0].ID, history[len(history)-1].ID)
	}
	return cluster.SettingsChange{}, config.BadRequest(fmt.Errorf("there is no change %d: %s", id, retained))
}

// checkNodes refuses settings for unknown nodes.
func (m *Manager) checkNodes(p *plan) error {
	data := m.n.DataNodes()
	for _, d := range p.Diff {
		switch {
		case d.Node == "" || d.New == "" || slices.Contains(data, d.Node):
		case strings.HasPrefix(d.Key, config.FirewallPrefix) && slices.Contains(node.MemberNames(m.n.World().Members), d.Node):
			// a witness has a firewall too
		default:
			return fmt.Errorf("there is no data node %q: use one of %s", d.Node, strings.Join(data, ", "))
		}
	}
	return nil
}

// changedParameters returns the names of the changed parameters. Values derived from memory size or the profile are checked along
// with them.
func (p *plan) changedParameters() []string {
	var out []string
	for _, d := range p.Diff {
		name, ok := strings.CutPrefix(d.Key, config.ParameterPrefix)
		if ok && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}

// triedParameters returns the changed parameters, and shared_buffers if a node's memory changes: of the parameters that follow the
// memory, it alone needs a restart. An override by ALTER SYSTEM does not follow, and waiting for it would fail the change.
func (p *plan) triedParameters(states map[string]api.SettingsState) []string {
	const buffers = "shared_buffers"
	names := p.changedParameters()
	for _, s := range states {
		if row, _ := s.Parameter(buffers); strings.HasSuffix(row.File, "/postgresql.auto.conf") {
			return names
		}
	}
	if slices.ContainsFunc(p.Diff, func(d config.Diff) bool { return d.Key == config.KeyMemory }) && !slices.Contains(names, buffers) {
		names = append(names, buffers)
	}
	return names
}

// checkParameters tries the new settings on every reachable data node and records the required restarts. At least one node must
// try them: settings are never stored unchecked by PostgreSQL.
func (m *Manager) checkParameters(ctx context.Context, p *plan) error {
	states := m.nodeStates(ctx)
	p.wasServing = map[string]bool{}
	for name, s := range states {
		p.wasServing[name] = len(s.Settings) > 0
	}
	names := p.triedParameters(states)
	if err := p.resolveParameters(names, states); err != nil {
		return config.BadRequest(err)
	}
	names = p.triedParameters(states) // in PostgreSQL's spelling
	trial := programs.SettingsTrial{Settings: p.next, Names: names}
	results := programs.TrySettings(ctx, m.n, trial)
	p.wanted = map[string]map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(results)) {
		a := results[name]
		if a.Err != nil {
			p.Warnings = append(p.Warnings,
				fmt.Sprintf("%s does not answer: the change was not validated there, and applies when the node is back", name))
			continue
		}
		if a.Value.Untried != "" {
			p.Warnings = append(p.Warnings,
				fmt.Sprintf("%s %s: the change was not validated there, and applies later", name, a.Value.Untried))
			continue
		}
		if a.Value.Refusal != "" {
			return config.BadRequest(fmt.Errorf("%s refuses: %s", name, p.addUnitHint(a.Value.Refusal, states)))
		}
		logical := states[name].LogicalSlots
		if err := cmp.Or(checkWALLevel(name, a.Value.Values["wal_level"], logical), checkLogicalSlotConflict(name, p.before.Slots,
			p.next.Slots, logical), checkCapacity(name, a.Value.Values, states[name])); err != nil {
			return config.BadRequest(err)
		}
		p.wanted[name] = a.Value.Values
		for _, parameter := range names {
			value, isSet := p.next.Postgres[parameter]
			if isSet {
				if err := patroni.CheckShared(parameter, value, a.Value.Values[parameter]); err != nil {
					return config.BadRequest(err)
				}
			}
		}
	}
	if len(p.wanted) == 0 {
		return &cluster.Error{Code: cluster.CodeUnavailable, Message: "no data node could validate the settings: see pgha status"}
	}
	p.recordRestarts(names, states)
	p.warnOfRemovedLibraries(states)
	return nil
}

// resolveParameters refuses parameters missing from pg_settings and normalizes the spelling of the rest. If no server responds,
// possibly because of a setting, only the trial run validates them.
func (p *plan) resolveParameters(names []string, states map[string]api.SettingsState) error {
	p.contexts = map[string]string{}
	for _, name := range names {
		var found api.PostgresSetting
		haveCatalog, ok := false, false
		for _, node := range slices.Sorted(maps.Keys(states)) {
			s := states[node]
			haveCatalog = haveCatalog || len(s.Settings) > 0
			row, has := s.Parameter(name)
			if has && (!ok || s.Primary) {
				found, ok = row, true
			}
		}
		switch {
		case !haveCatalog: // the trial run asks the postgres binary
		case ok && found.Context == "internal":
			return fmt.Errorf("%s cannot be set: it is fixed at build time or by initdb", found.Name)
		case ok:
			p.contexts[strings.ToLower(name)] = found.Context
			p.rename(name, found.Name)
		case strings.Contains(name, "."):
			p.Warnings = append(p.Warnings,
				fmt.Sprintf("PostgreSQL does not know %s yet: it takes effect once the extension is loaded", name))
		case !p.isSet(name): // any name may be unset
		default:
			return unknownParameter(name, states)
		}
	}
	p.Diff = config.Compare(p.before, p.next)
	return nil
}

func (p *plan) isSet(name string) bool {
	if _, ok := p.next.Postgres[name]; ok {
		return true
	}
	for _, s := range p.next.Nodes {
		if _, ok := s.Postgres[name]; ok {
			return true
		}
	}
	return false
}

// rename gives a parameter the name that PostgreSQL uses.
func (p *plan) rename(from, to string) {
	if from == to {
		return
	}
	move := func(m map[string]string) {
		if v, ok := m[from]; ok {
			delete(m, from)
			m[to] = v
		}
	}
	move(p.next.Postgres)
	for _, s := range p.next.Nodes {
		move(s.Postgres)
	}
}

func unknownParameter(name string, states map[string]api.SettingsState) error {
	var names []string
	for _, s := range states {
		for _, row := range s.Settings {
			names = append(names, row.Name)
		}
	}
	slices.Sort(names)
	if near := config.ClosestMatch(name, names); near != "" {
		return fmt.Errorf("PostgreSQL has no parameter %q: did you mean %s%s", name, config.ParameterPrefix, near)
	}
	return fmt.Errorf("PostgreSQL has no parameter %q: SELECT name FROM pg_settings lists them", name)
}

// addUnitHint appends the parameter's unit to an out-of-range error.
func (p *plan) addUnitHint(text string, states map[string]api.SettingsState) string {
	if !strings.Contains(text, "outside the valid range") {
		return text
	}
	for _, s := range states {
		for _, row := range s.Settings {
			if row.Unit != "" && strings.Contains(text, strconv.Quote(row.Name)) {
				return text + ", in units of " + row.Unit
			}
		}
	}
	return text
}

// recordRestarts records which parameters need a restart on which nodes, with any warnings.
func (p *plan) recordRestarts(names []string, states map[string]api.SettingsState) {
	nodes := map[string]bool{}
	for _, name := range names {
		if p.contexts[strings.ToLower(name)] != "postmaster" {
			continue
		}
		needed := false
		for node, wanted := range p.wanted {
			row, known := states[node].Parameter(name)
			if want, ok := wanted[name]; !ok || known && row.Setting == want {
				continue
			} else if have, err := strconv.Atoi(row.Setting); err == nil && patroni.StandbyNeedsAtLeastPrimary(name) {
				if lower, err := strconv.Atoi(want); err == nil && lower < have && !slices.Contains(p.Smaller, name) {
					p.Smaller = append(p.Smaller, name)
				}
			}
			needed, nodes[node] = true, true
		}
		if needed {
			p.Restart = append(p.Restart, name)
		}
	}
	p.On = slices.Sorted(maps.Keys(nodes))
	if len(p.Smaller) > 0 {
		p.Warnings = append(p.Warnings,
			fmt.Sprintf("replicas can lower %s only after the primary, so the primary restarts in place and does not switch over", strings.Join(p.Smaller, ", ")))
	}
}

func (m *Manager) configPlanHandler(w http.ResponseWriter, r *http.Request) {
	var req api.SettingsRequest
	err := api.Read(w, r, &req)
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // the trial run outlasts the read timeout
	if err == nil {
		err = m.n.RequireDataNode("has no PostgreSQL to ask")
	}
	var p *plan
	if err == nil {
		p, err = m.planConfig(r.Context(), req)
	}
	api.Reply(w, p, err)
}

// checkArchiveChanges refuses changes to WAL archiving while pgha's backups depend on it.
func checkArchiveChanges(parameters []string, backupsEnabled bool) error {
	for _, name := range parameters {
		if backupsEnabled && isArchiveParameter(name) {
			return fmt.Errorf("%s cannot be changed while backups depend on it: pgha backup off disables them", name)
		}
	}
	return nil
}

func isArchiveParameter(name string) bool {
	name = strings.ToLower(name)
	return strings.HasPrefix(name, "archive_") && !strings.HasPrefix(name, "archive_cleanup")
}

// preserveArchiving excludes WAL archiving parameters from a rollback, because backups may have been enabled since. For a
// document it preserves only omitted parameters, which pgha init has set.
func (p *plan) preserveArchiving(document bool) (err error) {
	for _, d := range config.Compare(p.before, p.next) {
		name, ok := strings.CutPrefix(d.Key, config.ParameterPrefix)
		if !ok || !isArchiveParameter(name) || document && d.New != "" {
			continue
		}
		keep := config.Change{Key: d.Key, Value: d.Old}
		if d.Old == "" {
			keep.Op = config.ChangeUnset
		}
		p.next, err = config.Apply(p.next, d.Node, []config.Change{keep})
		if err != nil {
			return err
		}
		p.Warnings = append(p.Warnings, fmt.Sprintf("%s is left unchanged, because backups depend on it", name))
	}
	return nil
}
