package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// ErrNoRecord means that nothing on this host was changed by pgha harden.
var ErrNoRecord = errors.New("pgha harden has changed nothing on this host: there is nothing to revert")

// Finding is one thing that is no longer as pgha left it.
type Finding struct {
	Key   string   `json:"key"`
	Rules []string `json:"rules"`
	Text  string   `json:"text"` // one line
	Diff  string   `json:"diff,omitempty"`
}

// ChangedError says that things were changed by somebody since pgha changed them.
type ChangedError struct {
	Findings []Finding
}

// Error shows what was changed, a finding after the other.
func (e *ChangedError) Error() string {
	var out strings.Builder
	for _, f := range e.Findings {
		out.WriteString(f.Text + "\n" + f.Diff)
	}
	fmt.Fprintf(&out, "%d changed since pgha harden did, and nothing was changed now: --force overwrites them, --rule chooses other rules", len(e.Findings))
	return out.String()
}

// AppliedRules returns the ids of the rules that have changed this host.
func AppliedRules(h *Host) ([]string, error) {
	r, err := h.loadRecord()
	if err != nil {
		return nil, err
	}
	return r.holders(), nil
}

// Drift returns what is no longer as pgha left it. It reads files and kernel
// parameters and asks systemd, and needs no right to write. A host without a record
// has no drift.
func Drift(ctx context.Context, h *Host) ([]Finding, error) {
	r, err := h.loadRecord()
	if err != nil {
		return nil, err
	}
	var all []Finding
	for _, e := range r.Entries {
		var f *Finding
		switch {
		case e.Path != "":
			f, err = h.pathDrift(e, false)
		case e.System.Kind == "sysctl" || e.System.Kind == "unit":
			f, err = h.systemDrift(ctx, e, false)
		}
		if err != nil {
			return nil, err
		}
		if f != nil {
			all = append(all, *f)
		}
	}
	return all, nil
}

// pathDrift compares a path with what pgha left; with wasToo, for a revert, what was
// there before is no drift either, but what a forced apply kept is.
func (h *Host) pathDrift(e *entry, wasToo bool) (*Finding, error) {
	now, err := h.path(e.Path)
	if err != nil {
		return nil, err
	}
	known := e.Left
	if wasToo {
		known = append([]pathState{*e.Was}, known...)
	}
	if wasToo && e.Base != nil && !now.same(*e.Was) {
		was, err := h.load(*e.Was)
		if err != nil {
			return nil, err
		}
		return &Finding{Key: e.Key, Rules: e.Rules, Text: e.Path + " has changes that apply --force kept", Diff: difference(e.Path, was, now.bare())}, nil
	}
	if now.ours(known) || now.Type == dir && len(e.Rules) == 0 {
		return nil, nil
	}
	left, err := h.load(e.Left[len(e.Left)-1])
	if err != nil {
		return nil, err
	}
	text := e.Path + " is not as pgha left it"
	if now.same(*e.Was) {
		text = e.Path + " is again as it was before pgha"
	}
	return &Finding{Key: e.Key, Rules: e.Rules, Text: text, Diff: difference(e.Path, left, now)}, nil
}

func (h *Host) systemDrift(ctx context.Context, e *entry, wasToo bool) (*Finding, error) {
	if e.System.Boot {
		return nil, nil
	}
	now, err := h.current(ctx, *e.System)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // its interface or module is gone
	}
	if err != nil {
		return nil, err
	}
	left := e.System.Left
	if left == "" || now == left || wasToo && now == e.System.Was {
		return nil, nil
	}
	return &Finding{Key: e.Key, Rules: e.Rules, Text: fmt.Sprintf("%s %s is %q; pgha left it %q", e.System.Kind, e.System.Name, now, left)}, nil
}

// Revert restores what was there before the rules, or before those with the ids of
// the options, in reverse order. What several rules share becomes what the others
// want. If anything was changed since, it returns a *ChangedError and changes
// nothing, unless it is forced. ErrNoRecord: there is nothing to revert.
func Revert(ctx context.Context, h *Host, o Options) error {
	unlock, err := h.lock()
	if err != nil {
		return err
	}
	defer unlock()
	r, err := newRun(ctx, h, o)
	if err != nil {
		return err
	}
	if len(r.record.Entries) == 0 {
		// A power cut may have left originals that no record speaks of.
		return errors.Join(r.record.remove(), ErrNoRecord)
	}
	held := r.record.holders()
	ids := o.IDs
	for _, id := range ids {
		if slices.Contains(held, id) {
			continue
		}
		if _, err := Find(id); err != nil {
			return err
		}
		return fmt.Errorf("rule %s has changed nothing on this host: there is nothing to revert", id)
	}
	if len(ids) == 0 {
		ids = held
	}
	if err := r.refuseChanged(ids); err != nil {
		return err
	}
	var errs []error
	for _, e := range slices.Backward(slices.Clone(r.record.Entries)) {
		if ctx.Err() != nil {
			errs = append(errs, fmt.Errorf("%w: run it again to go on", context.Cause(ctx)))
			break
		}
		if err := r.revertEntry(e, ids); err != nil {
			errs = append(errs, fmt.Errorf("revert %s: %w", e.Key, err))
		}
	}
	r.Host.changed()
	return errors.Join(append(errs, r.recheck())...)
}

// refuseChanged looks first at all that is to be reverted.
func (r *run) refuseChanged(ids []string) error {
	if r.Force {
		return nil
	}
	changed := &ChangedError{}
	for _, e := range r.record.Entries {
		if !slices.ContainsFunc(e.Rules, func(id string) bool { return slices.Contains(ids, id) }) {
			continue
		}
		var f *Finding
		var err error
		if e.Path != "" {
			f, err = r.pathDrift(e, true)
		} else {
			f, err = r.systemDrift(r.ctx, e, true)
		}
		if err != nil {
			return err
		}
		if f != nil {
			changed.Findings = append(changed.Findings, *f)
		}
	}
	if len(changed.Findings) > 0 {
		return changed
	}
	return nil
}

func (r *run) revertEntry(e *entry, ids []string) error {
	if len(e.Rules) == 0 {
		return r.revertParent(e)
	}
	rest := slices.DeleteFunc(slices.Clone(e.Rules), func(id string) bool { return slices.Contains(ids, id) })
	if len(rest) == len(e.Rules) {
		return nil
	}
	next := e.clone()
	next.Rules, next.Base = rest, nil
	r.Host.changed()
	switch {
	case e.Path != "":
		was, err := r.load(*e.Was)
		if err != nil {
			return err
		}
		want := was
		if len(rest) > 0 {
			if want, err = r.compose(e.Path, was, rest); err != nil {
				return err
			}
			next.Left = append(next.Left, want)
			if err := r.record.put(next); err != nil {
				return err
			}
		}
		if err := r.setPath(e.Path, want); err != nil {
			return err
		}
		r.say("%s is %s", e.Path, back(rest))
	case len(rest) == 0:
		if err := r.restore(r.ctx, *e.System, r.Force); err != nil {
			return err
		}
		r.say("%s %s is %s", e.System.Kind, e.System.Name, back(rest))
	}
	if e.Service != nil {
		r.reload = addService(r.reload, *e.Service)
	}
	if len(rest) == 0 {
		return r.record.drop(e.Key)
	}
	if e.Path != "" {
		next = next.clone()
		next.Left = next.Left[len(next.Left)-1:]
	}
	return r.record.put(next)
}

func back(rest []string) string {
	if len(rest) == 0 {
		return "as it was"
	}
	return "as " + strings.Join(rest, ", ") + " wants it"
}

// revertParent removes a directory that was made for a file, if it is empty.
func (r *run) revertParent(e *entry) error {
	for _, o := range r.record.Entries {
		if strings.HasPrefix(o.Path, e.Path+"/") {
			return nil // still used
		}
	}
	names, err := os.ReadDir(r.Path(e.Path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("look into %s: %w", e.Path, err)
	}
	if len(names) > 0 {
		r.say("%s stays: there is %s in it, which is not pgha's", e.Path, filepath.Join(e.Path, names[0].Name()))
		return r.record.drop(e.Key)
	}
	if err := r.setPath(e.Path, *e.Was); err != nil {
		return err
	}
	return r.record.drop(e.Key)
}

// recheck has the services look at what was restored, and puts it in force.
func (r *run) recheck() error {
	var errs []error
	r.reload = slices.DeleteFunc(r.reload, func(s Service) bool {
		ctx := context.WithoutCancel(r.ctx)
		if s.Unit != "" && !r.unitThere(ctx, s.Unit) { // purged
			return true
		}
		err := r.runAll(ctx, s.Check)
		if err != nil {
			errs = append(errs, fmt.Errorf("what was there before does not validate, and is not put in force: %w", err))
		}
		return err != nil
	})
	return errors.Join(append(errs, r.reloadAll())...)
}

func (r *run) unitThere(ctx context.Context, name string) bool {
	state, _ := r.Run(ctx, "systemctl", "show", "--property=LoadState", "--value", name)
	return strings.TrimSpace(state) != "not-found"
}
