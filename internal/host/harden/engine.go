package harden

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Options configure Check, Plan, Apply and Revert.
type Options struct {
	Profile Profile  // selects the rules if IDs is empty
	IDs     []string // selects rules by ID
	Force   bool     // Apply, Revert: proceed despite external changes
	// Logf, if not nil, reports each step.
	Logf func(format string, args ...any)
	// OnRule, if not nil, is called before Apply enforces a rule.
	OnRule func(Rule)
}

func (o Options) logf(format string, args ...any) {
	if o.Logf != nil {
		o.Logf(format, args...)
	}
}

// Status is the outcome of a rule.
type Status string

const (
	// OK means that the rule was already satisfied.
	OK Status = "ok"
	// Noncompliant means that the rule is not satisfied.
	Noncompliant Status = "wrong"
	// Skipped means that the rule does not apply to this host.
	Skipped Status = "skipped"
	// Applied means that Apply changed the host to satisfy the rule.
	Applied Status = "applied"
	// Conflict means that the rule needs to edit an externally changed path.
	Conflict Status = "conflict"
	// Failed means that the rule could not be checked, or could not be applied and was rolled back.
	Failed Status = "failed"
)

// Result is the outcome of one rule, with details.
type Result struct {
	ID      string   `json:"id"`
	Title   string   `json:"title"`
	Profile Profile  `json:"profile"`
	Refs    []string `json:"refs,omitempty"`
	Status  Status   `json:"status"`
	Found   []string `json:"found,omitempty"`  // actual state of each noncompliant item
	Wanted  []string `json:"wanted,omitempty"` // desired state of the same items
	Note    string   `json:"note,omitempty"`   // why it is skipped, failed or left alone
	Reboot  bool     `json:"reboot,omitempty"` // applied, but fully in force after the next boot only
}

// Report holds the results of the selected rules.
type Report struct {
	Profile Profile  `json:"profile,omitempty"`
	Results []Result `json:"rules"`
}

// Count returns how many rules have the status.
func (r Report) Count(s Status) int {
	n := 0
	for _, result := range r.Results {
		if result.Status == s {
			n++
		}
	}
	return n
}

// IsCompliant reports whether every applicable rule is satisfied.
func (r Report) IsCompliant() bool {
	return r.Count(OK)+r.Count(Skipped)+r.Count(Applied) == len(r.Results)
}

// engine holds the state of one Plan, Apply or Revert call.
type engine struct {
	*Host
	Options
	ctx            context.Context
	record         *record
	items          map[string][]Item // cached by rule ID
	pendingReloads []Service
}

func newEngine(ctx context.Context, h *Host, o Options) (*engine, error) {
	r, err := h.loadRecord()
	if err != nil {
		return nil, err
	}
	return &engine{Host: h, Options: o, ctx: ctx, record: r, items: map[string][]Item{}}, nil
}

// Check evaluates the rules without changing the host. A rule that cannot be evaluated yields a Failed result, not an error.
func Check(ctx context.Context, h *Host, o Options) (Report, error) {
	rules, err := selectRules(o.Profile, o.IDs)
	if err != nil {
		return Report{}, err
	}
	report := Report{Profile: o.Profile}
	for _, rule := range rules {
		_, result := h.checkRule(ctx, rule)
		if ctx.Err() != nil {
			return Report{}, context.Cause(ctx)
		}
		report.Results = append(report.Results, result)
	}
	return report, nil
}

// checkRule evaluates a rule and returns its items and the result.
func (h *Host) checkRule(ctx context.Context, rule Rule) ([]Item, Result) {
	result := Result{ID: rule.ID, Title: rule.Title, Profile: rule.Profile, Refs: rule.Refs, Status: OK}
	if rule.SkipReason != nil {
		result.Note = rule.SkipReason(h)
		if result.Note != "" {
			result.Status = Skipped
			return nil, result
		}
	}
	items, err := rule.Items(ctx, h)
	for _, item := range items {
		if err != nil {
			break
		}
		var found string
		var ok bool
		if found, ok, err = item.Inspect(ctx, h); err == nil && !ok {
			result.Status = Noncompliant
			result.Found, result.Wanted = append(result.Found, found), append(result.Wanted, item.Wanted())
		}
	}
	if err != nil {
		result.Status, result.Note = Failed, err.Error()
	}
	return items, result
}

// Change is a planned change to one resource.
type Change struct {
	Key    string   `json:"key"`
	Rules  []string `json:"rules"`
	Text   string   `json:"text,omitempty"` // description, except for paths
	Diff   string   `json:"diff,omitempty"` // unified diff, for paths
	Before string   `json:"before,omitempty"`
	After  string   `json:"after,omitempty"`
	// Conflict is set if the resource was changed externally. Diff then shows the external change, and Apply skips the resource
	// unless forced.
	Conflict bool `json:"conflict,omitempty"`
}

// Plan returns the changes that Apply would make. Rules that depend on another rule's packages are planned without these packages.
func Plan(ctx context.Context, h *Host, o Options) ([]Change, Report, error) {
	rules, err := selectRules(o.Profile, o.IDs)
	if err != nil {
		return nil, Report{}, err
	}
	r, err := newEngine(ctx, h, o)
	if err != nil {
		return nil, Report{}, err
	}
	report := Report{Profile: o.Profile}
	var changes []Change
	index := map[string]int{}
	add := func(c Change) {
		i, ok := index[c.Key]
		if !ok {
			index[c.Key] = len(changes)
			changes = append(changes, c)
			return
		}
		changes[i].Rules = append(changes[i].Rules, c.Rules...)
		changes[i].Diff, changes[i].Conflict = c.Diff, c.Conflict
	}
	owners := map[string][]string{} // planned rule IDs by path
	for _, rule := range rules {
		items, result := h.checkRule(ctx, rule)
		if ctx.Err() != nil {
			return nil, Report{}, context.Cause(ctx)
		}
		if result.Status == Noncompliant {
			r.items[rule.ID] = items
			if err := r.planRule(rule, owners, add); err != nil {
				result.Status, result.Note = Failed, err.Error()
			}
		}
		report.Results = append(report.Results, result)
	}
	return changes, report, nil
}

func (e *engine) planRule(rule Rule, owners map[string][]string, add func(Change)) error {
	for _, item := range e.items[rule.ID] {
		switch item := item.(type) {
		case pathItem:
			path, err := item.path(e.Host)
			if err != nil {
				return err
			}
			if !slices.Contains(owners[path], rule.ID) {
				owners[path] = append(owners[path], rule.ID)
			}
			t, err := e.planPath(path, owners[path])
			if err != nil {
				return err
			}
			c := Change{Key: "path " + path, Rules: []string{rule.ID}, Conflict: t.conflict}
			c.Diff = t.externalDiff
			if !t.conflict {
				c.Diff = diffStates(path, t.current, t.want)
			}
			if !t.conflict && c.Diff == "" {
				continue
			}
			add(c)
		case systemItem:
			found, ok, err := item.Inspect(e.ctx, e.Host)
			if err != nil {
				return err
			}
			if !ok {
				add(Change{Key: item.Key(), Rules: []string{rule.ID},
					Text: found + " -> " + item.Wanted(), Before: found, After: item.Wanted()})
			}
		}
	}
	return nil
}

// pathChange holds the current and desired state of a path.
type pathChange struct {
	path          string
	current, want pathState
	entry         *entry     // nil: not changed by pgha so far
	base          *pathState // the entry's new Base
	conflict      bool       // the path was changed externally
	externalDiff  string
}

// planPath computes a path's desired state under the given rules and the rules that already own it.
func (e *engine) planPath(path string, rules []string) (t pathChange, err error) {
	t.path = path
	t.current, err = e.readState(path)
	if err != nil {
		return t, err
	}
	base := t.current
	t.entry = e.record.find("path " + path)
	if t.entry != nil {
		original, err := e.loadContent(*t.entry.Original)
		if err != nil {
			return t, err
		}
		rules = slices.Concat(t.entry.Rules, rules)
		switch {
		case t.current.derivesFrom(append([]pathState{original}, t.entry.Applied...)):
			base = original
			if t.entry.Base != nil && !t.current.equal(original) {
				if base, err = e.loadContent(*t.entry.Base); err != nil {
					return t, err
				}
				t.base = &base
			}
		case e.Force:
			base = t.current.withoutBlock()
			fromOriginal, err := e.applyEdits(path, original, rules)
			if err != nil {
				return t, err
			}
			t.want, err = e.applyEdits(path, base, rules)
			if err == nil && !t.want.equal(fromOriginal) {
				t.base = &base
			}
			return t, err
		default:
			applied, err := e.loadContent(t.entry.Applied[len(t.entry.Applied)-1])
			if err != nil {
				return t, err
			}
			t.conflict, t.externalDiff, t.want = true, diffStates(path, applied, t.current), t.current
			return t, nil
		}
	}
	t.want, err = e.applyEdits(path, base, rules)
	return t, err
}

// applyEdits returns base as edited by the given rules, in the order of Rules.
func (e *engine) applyEdits(path string, base pathState, ids []string) (pathState, error) {
	state := base
	for _, rule := range Rules() {
		if !slices.Contains(ids, rule.ID) {
			continue
		}
		items, err := e.itemsOf(rule)
		if err != nil {
			return state, err
		}
		for _, item := range items {
			edit, ok := item.(pathItem)
			if !ok {
				continue
			}
			p, err := edit.path(e.Host)
			if err != nil {
				return state, err
			}
			if p != path {
				continue
			}
			if state, err = edit.edit(e.Host, state); err != nil {
				return state, err
			}
		}
	}
	if state.Type == typeFile && base.Type == typeFile && state.Xattrs == nil {
		state.Xattrs = base.Xattrs
	}
	return state, nil
}

// itemsOf returns a rule's items and caches them for this run.
func (e *engine) itemsOf(rule Rule) ([]Item, error) {
	if items, ok := e.items[rule.ID]; ok {
		return items, nil
	}
	items, err := rule.Items(e.ctx, e.Host)
	if err != nil {
		return nil, fmt.Errorf("evaluate rule %s, which also manages this path: %w", rule.ID, err)
	}
	e.items[rule.ID] = items
	return items, nil
}

// Apply enforces the selected rules in order. A rule that fails is rolled back and marked in the report, and the run continues.
// The error concerns the run as a whole, such as an unreadable record or a signal.
func Apply(ctx context.Context, h *Host, o Options) (Report, error) {
	rules, err := selectRules(o.Profile, o.IDs)
	if err != nil {
		return Report{}, err
	}
	unlock, err := h.lock()
	if err != nil {
		return Report{}, err
	}
	defer unlock()
	r, err := newEngine(ctx, h, o)
	if err != nil {
		return Report{}, err
	}
	report := Report{Profile: o.Profile}
	for _, rule := range rules {
		if ctx.Err() != nil {
			break
		}
		items, result := h.checkRule(ctx, rule)
		if result.Status == Noncompliant {
			if o.OnRule != nil {
				o.OnRule(rule)
			}
			r.items[rule.ID] = items
			r.applyRule(rule, &result)
		}
		report.Results = append(report.Results, result)
	}
	err = r.reloadAll()
	if ctx.Err() != nil {
		err = errors.Join(fmt.Errorf("%w: the earlier rules are applied; run the command again to resume", context.Cause(ctx)), err)
	}
	return report, err
}

// applyRule applies one rule and rolls it back on failure or conflict.
func (e *engine) applyRule(rule Rule, result *Result) {
	tx := &transaction{engine: e, rule: rule}
	conflict, err := tx.apply()
	if err == nil && conflict == "" {
		err = tx.validate()
	}
	if err == nil && conflict == "" {
		err = tx.commit()
	}
	switch {
	case errors.Is(err, errNeedsOperator):
		result.Note = errNeedsOperator.Error()
		e.logf("%s: %s: %s", rule.ID, strings.Join(result.Found, "; "), result.Note)
	case err != nil:
		result.Status, result.Note = Failed, errors.Join(err, tx.rollback()).Error()
		e.logf("%s: %s", rule.ID, result.Note)
	case conflict != "":
		result.Status, result.Note = Conflict, conflict
		if err := tx.rollback(); err != nil {
			result.Status, result.Note = Failed, err.Error()
		}
		e.logf("%s: %s", rule.ID, conflict)
	default:
		result.Status, result.Reboot = Applied, rule.Reboot
		for _, s := range tx.services {
			e.pendingReloads = addService(e.pendingReloads, s)
		}
		e.logf("%s: %s", rule.ID, rule.Title)
	}
}

// errNeedsOperator means that only the operator can satisfy the rule.
var errNeedsOperator = errors.New("manual action required")

func addService(all []Service, s Service) []Service {
	same := func(a, b [][]string) bool { return slices.EqualFunc(a, b, slices.Equal) }
	if slices.ContainsFunc(all, func(o Service) bool {
		return o.Unit == s.Unit && same(o.Check, s.Check) && same(o.Reload, s.Reload)
	}) {
		return all
	}
	return append(all, s)
}

// reloadAll reloads the affected services, even if the context is canceled.
func (e *engine) reloadAll() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(e.ctx), 5*time.Minute)
	defer cancel()
	var errs []error
	for _, s := range e.pendingReloads {
		if s.Unit != "" {
			// is-active exits non-zero for an inactive unit.
			state, _ := e.Run(ctx, "systemctl", "is-active", s.Unit)
			if strings.TrimSpace(state) != "active" {
				continue
			}
		}
		if err := e.runAll(ctx, s.Reload); err != nil {
			errs = append(errs, fmt.Errorf("reload the service: %w", err))
		}
	}
	e.pendingReloads = nil
	return errors.Join(errs...)
}
