package harden

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Options choose what Check, Plan, Apply and Revert are about.
type Options struct {
	Profile Profile  // rules of this profile …
	IDs     []string // … or, if there are any, the rules with these ids
	Force   bool     // Apply, Revert: also what somebody has changed since
	// Say, if not nil, hears of each step.
	Say func(format string, args ...any)
}

func (o Options) say(format string, args ...any) {
	if o.Say != nil {
		o.Say(format, args...)
	}
}

// Status is what became of a rule.
type Status string

const (
	// OK holds already.
	OK Status = "ok"
	// Wrong does not hold.
	Wrong Status = "wrong"
	// Skipped does not apply to this host.
	Skipped Status = "skipped"
	// Applied holds now; Apply has changed something for it.
	Applied Status = "applied"
	// Conflict does not hold, and what it wants to change was changed by somebody.
	Conflict Status = "conflict"
	// Failed could not be looked at or not be brought about; it is as it was.
	Failed Status = "failed"
)

// Result is what was found of one rule.
type Result struct {
	ID      string   `json:"id"`
	Title   string   `json:"title"`
	Profile Profile  `json:"profile"`
	Refs    []string `json:"refs,omitempty"`
	Status  Status   `json:"status"`
	Found   []string `json:"found,omitempty"`  // what is there, for each item that is not as wanted
	Wanted  []string `json:"wanted,omitempty"` // what should be there, likewise
	Note    string   `json:"note,omitempty"`   // why it is skipped, failed or left alone
	Reboot  bool     `json:"reboot,omitempty"` // applied, but fully in force after the next boot only
}

// Report is what was found of the rules.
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

// Clean says whether every rule that applies to the host holds.
func (r Report) Clean() bool {
	return r.Count(OK)+r.Count(Skipped)+r.Count(Applied) == len(r.Results)
}

// run is one run of the engine over a host.
type run struct {
	*Host
	Options
	ctx    context.Context
	record *record
	items  map[string][]Item // by rule, of the rules that hold something
	reload []Service
}

func newRun(ctx context.Context, h *Host, o Options) (*run, error) {
	r, err := h.loadRecord()
	if err != nil {
		return nil, err
	}
	return &run{Host: h, Options: o, ctx: ctx, record: r, items: map[string][]Item{}}, nil
}

// Check looks at the rules and changes nothing. A rule that cannot be looked at
// is a result, not an error.
func Check(ctx context.Context, h *Host, o Options) (Report, error) {
	rules, err := choose(o.Profile, o.IDs)
	if err != nil {
		return Report{}, err
	}
	report := Report{Profile: o.Profile}
	for _, rule := range rules {
		_, result := h.look(ctx, rule)
		if ctx.Err() != nil {
			return Report{}, context.Cause(ctx)
		}
		report.Results = append(report.Results, result)
	}
	return report, nil
}

// look finds out whether a rule holds. The items are those that it wants.
func (h *Host) look(ctx context.Context, rule Rule) ([]Item, Result) {
	result := Result{ID: rule.ID, Title: rule.Title, Profile: rule.Profile, Refs: rule.Refs, Status: OK}
	if rule.Needs != nil {
		if result.Note = rule.Needs(h); result.Note != "" {
			result.Status = Skipped
			return nil, result
		}
	}
	items, err := rule.Want(ctx, h)
	for _, item := range items {
		if err != nil {
			break
		}
		var found string
		var ok bool
		if found, ok, err = item.Found(ctx, h); err == nil && !ok {
			result.Status = Wrong
			result.Found, result.Wanted = append(result.Found, found), append(result.Wanted, item.Wanted())
		}
	}
	if err != nil {
		result.Status, result.Note = Failed, err.Error()
	}
	return items, result
}

// Change is what Apply would do to one thing.
type Change struct {
	Key    string   `json:"key"`
	Rules  []string `json:"rules"`
	Text   string   `json:"text,omitempty"` // what happens, in words, where it is not a path
	Diff   string   `json:"diff,omitempty"` // of a path, as diff -u has it
	Before string   `json:"before,omitempty"`
	After  string   `json:"after,omitempty"`
	// Conflict says that somebody has changed it since pgha did: Diff is then what
	// they changed, and Apply leaves it alone unless it is forced.
	Conflict bool `json:"conflict,omitempty"`
}

// Plan says what Apply would change, and changes nothing. Rules that need what
// another one installs show what they would do without it.
func Plan(ctx context.Context, h *Host, o Options) ([]Change, Report, error) {
	rules, err := choose(o.Profile, o.IDs)
	if err != nil {
		return nil, Report{}, err
	}
	r, err := newRun(ctx, h, o)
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
	held := map[string][]string{} // rules that will hold a path
	for _, rule := range rules {
		items, result := h.look(ctx, rule)
		if ctx.Err() != nil {
			return nil, Report{}, context.Cause(ctx)
		}
		if result.Status == Wrong {
			r.items[rule.ID] = items
			if err := r.planRule(rule, held, add); err != nil {
				result.Status, result.Note = Failed, err.Error()
			}
		}
		report.Results = append(report.Results, result)
	}
	return changes, report, nil
}

func (r *run) planRule(rule Rule, held map[string][]string, add func(Change)) error {
	for _, item := range r.items[rule.ID] {
		switch item := item.(type) {
		case pathItem:
			path, err := item.path(r.Host)
			if err != nil {
				return err
			}
			if !slices.Contains(held[path], rule.ID) {
				held[path] = append(held[path], rule.ID)
			}
			t, err := r.target(path, held[path])
			if err != nil {
				return err
			}
			c := Change{Key: "path " + path, Rules: []string{rule.ID}, Conflict: t.conflict}
			if t.conflict {
				c.Diff = t.foreign
			} else if c.Diff = difference(path, t.now, t.want); c.Diff == "" {
				continue
			}
			add(c)
		case systemItem:
			found, ok, err := item.Found(r.ctx, r.Host)
			if err != nil {
				return err
			}
			if !ok {
				add(Change{Key: item.Key(), Rules: []string{rule.ID}, Text: found + " -> " + item.Wanted(), Before: found, After: item.Wanted()})
			}
		}
	}
	return nil
}

// target is what a path is and what it has to become.
type target struct {
	path      string
	now, want pathState
	entry     *entry     // nil: not changed by pgha so far
	base      *pathState // the entry's Base from now on
	conflict  bool       // somebody has changed it since
	foreign   string     // how
}

// target computes what a path becomes when these rules and those that hold it
// already have their way.
func (r *run) target(path string, rules []string) (t target, err error) {
	t.path = path
	if t.now, err = r.path(path); err != nil {
		return t, err
	}
	base := t.now
	if t.entry = r.record.find("path " + path); t.entry != nil {
		was, err := r.load(*t.entry.Was)
		if err != nil {
			return t, err
		}
		rules = slices.Concat(t.entry.Rules, rules)
		switch {
		case t.now.ours(append([]pathState{was}, t.entry.Left...)):
			base = was
			if t.entry.Base != nil && !t.now.same(was) {
				if base, err = r.load(*t.entry.Base); err != nil {
					return t, err
				}
				t.base = &base
			}
		case r.Force:
			base = t.now.bare()
			without, err := r.compose(path, was, rules)
			if err != nil {
				return t, err
			}
			if t.want, err = r.compose(path, base, rules); err == nil && !t.want.same(without) {
				t.base = &base
			}
			return t, err
		default:
			left, err := r.load(t.entry.Left[len(t.entry.Left)-1])
			if err != nil {
				return t, err
			}
			t.conflict, t.foreign, t.want = true, difference(path, left, t.now), t.now
			return t, nil
		}
	}
	t.want, err = r.compose(path, base, rules)
	return t, err
}

// compose has the rules edit a state of a path, in the order of all rules.
func (r *run) compose(path string, base pathState, ids []string) (pathState, error) {
	state := base
	for _, rule := range Rules() {
		if !slices.Contains(ids, rule.ID) {
			continue
		}
		items, err := r.itemsOf(rule)
		if err != nil {
			return state, err
		}
		for _, item := range items {
			edit, ok := item.(pathItem)
			if !ok {
				continue
			}
			p, err := edit.path(r.Host)
			if err != nil {
				return state, err
			}
			if p != path {
				continue
			}
			if state, err = edit.edit(r.Host, state); err != nil {
				return state, err
			}
		}
	}
	if state.Type == file && base.Type == file && state.Xattrs == nil {
		state.Xattrs = base.Xattrs
	}
	return state, nil
}

// itemsOf returns what a rule wants, and remembers it for this run.
func (r *run) itemsOf(rule Rule) ([]Item, error) {
	if items, ok := r.items[rule.ID]; ok {
		return items, nil
	}
	items, err := rule.Want(r.ctx, r.Host)
	if err != nil {
		return nil, fmt.Errorf("find out what rule %s wants, which holds it too: %w", rule.ID, err)
	}
	r.items[rule.ID] = items
	return items, nil
}

// Apply brings about what is not as wanted, rule by rule in their order. A rule
// that fails is put back, and the others go on; the report says which. The error
// is about the run as a whole: the record, a signal.
func Apply(ctx context.Context, h *Host, o Options) (Report, error) {
	rules, err := choose(o.Profile, o.IDs)
	if err != nil {
		return Report{}, err
	}
	unlock, err := h.lock()
	if err != nil {
		return Report{}, err
	}
	defer unlock()
	r, err := newRun(ctx, h, o)
	if err != nil {
		return Report{}, err
	}
	report := Report{Profile: o.Profile}
	for _, rule := range rules {
		if ctx.Err() != nil {
			break
		}
		items, result := h.look(ctx, rule)
		if result.Status == Wrong {
			r.items[rule.ID] = items
			r.applyRule(rule, &result)
		}
		report.Results = append(report.Results, result)
	}
	err = r.reloadAll()
	if ctx.Err() != nil {
		err = errors.Join(fmt.Errorf("%w: rules before are applied, run it again to go on", context.Cause(ctx)), err)
	}
	return report, err
}

// applyRule brings one rule about, or puts back what it has changed.
func (r *run) applyRule(rule Rule, result *Result) {
	tx := &transaction{run: r, rule: rule}
	conflict, err := tx.apply()
	if err == nil && conflict == "" {
		err = tx.validate()
	}
	if err == nil && conflict == "" {
		err = tx.commit()
	}
	switch {
	case errors.Is(err, errLeft):
		result.Note = errLeft.Error()
		r.say("%s: %s: %s", rule.ID, strings.Join(result.Found, "; "), result.Note)
	case err != nil:
		result.Status, result.Note = Failed, errors.Join(err, tx.rollback()).Error()
		r.say("%s: %s", rule.ID, result.Note)
	case conflict != "":
		result.Status, result.Note = Conflict, conflict
		if err := tx.rollback(); err != nil {
			result.Status, result.Note = Failed, err.Error()
		}
		r.say("%s: %s", rule.ID, conflict)
	default:
		result.Status, result.Reboot = Applied, rule.Reboot
		for _, s := range tx.services {
			r.reload = addService(r.reload, s)
		}
		r.say("%s: %s", rule.ID, rule.Title)
	}
}

// errLeft means that a rule does not hold and pgha has nothing to change for it.
var errLeft = errors.New("left to you")

func addService(all []Service, s Service) []Service {
	if slices.ContainsFunc(all, func(o Service) bool {
		return o.Unit == s.Unit && commandText(o.Check) == commandText(s.Check) && commandText(o.Reload) == commandText(s.Reload)
	}) {
		return all
	}
	return append(all, s)
}

func commandText(commands [][]string) string {
	var lines []string
	for _, c := range commands {
		lines = append(lines, strings.Join(c, "\x00"))
	}
	return strings.Join(lines, "\n")
}

// reloadAll puts in force what was changed, even when the context has ended.
func (r *run) reloadAll() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), 5*time.Minute)
	defer cancel()
	var errs []error
	for _, s := range r.reload {
		if s.Unit != "" {
			// It exits non-zero for a unit that does not run.
			state, _ := r.Run(ctx, "systemctl", "is-active", s.Unit)
			if strings.TrimSpace(state) != "active" {
				continue
			}
		}
		if err := r.runAll(ctx, s.Reload); err != nil {
			errs = append(errs, fmt.Errorf("put it in force: %w", err))
		}
	}
	r.reload = nil
	return errors.Join(errs...)
}
