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

// Finding describes a resource that has changed since pgha set it.
type Finding struct {
	Key   string   `json:"key"`
	Rules []string `json:"rules"`
	Text  string   `json:"text"` // one line
	Diff  string   `json:"diff,omitempty"`
}

// ChangedError reports external changes that block a revert.
type ChangedError struct {
	Findings []Finding
}

// Error lists the findings with their diffs.
func (e *ChangedError) Error() string {
	var out strings.Builder
	for _, f := range e.Findings {
		out.WriteString(f.Text + "\n" + f.Diff)
	}
	fmt.Fprintf(&out, "%d modified since the last hardening run, so nothing was changed: --force overwrites them, "+
		"--rule selects other rules", len(e.Findings))
	return out.String()
}

// AppliedRules returns the ids of the rules that have changed this host.
func AppliedRules(h *Host) ([]string, error) {
	r, err := h.loadRecord()
	if err != nil {
		return nil, err
	}
	return r.ruleIDs(), nil
}

// Drift returns the resources that have changed since pgha set them. It reads files and kernel parameters and queries systemd,
// and needs no write access. A host without a record has no drift.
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

// pathDrift compares a path with its applied state. With forRevert, the original state is not drift, but external changes kept by
// a forced apply are.
func (h *Host) pathDrift(e *entry, forRevert bool) (*Finding, error) {
	current, err := h.readState(e.Path)
	if err != nil {
		return nil, err
	}
	known := e.Applied
	if forRevert {
		known = append([]pathState{*e.Original}, known...)
	}
	if forRevert && e.Base != nil && !current.equal(*e.Original) {
		original, err := h.loadContent(*e.Original)
		if err != nil {
			return nil, err
		}
		return &Finding{Key: e.Key, Rules: e.Rules, Text: e.Path + " has changes that apply --force kept",
			Diff: diffStates(e.Path, original, current.withoutBlock())}, nil
	}
	if current.derivesFrom(known) || current.Type == typeDir && len(e.Rules) == 0 {
		return nil, nil
	}
	applied, err := h.loadContent(e.Applied[len(e.Applied)-1])
	if err != nil {
		return nil, err
	}
	text := e.Path + " was changed outside pgha"
	if current.equal(*e.Original) {
		text = e.Path + " was reset to its state before hardening"
	}
	return &Finding{Key: e.Key, Rules: e.Rules, Text: text, Diff: diffStates(e.Path, applied, current)}, nil
}

func (h *Host) systemDrift(ctx context.Context, e *entry, forRevert bool) (*Finding, error) {
	if e.System.ResetOnBoot {
		return nil, nil
	}
	current, err := h.currentState(ctx, *e.System)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // its interface or module is gone
	}
	if err != nil {
		return nil, err
	}
	applied := e.System.Applied
	if applied == "" || current == applied || forRevert && current == e.System.Original {
		return nil, nil
	}
	return &Finding{Key: e.Key, Rules: e.Rules,
		Text: fmt.Sprintf("%s %s is %q; pgha set it to %q", e.System.Kind, e.System.Name, current, applied)}, nil
}

// Revert undoes the rules in o.IDs, or all rules, in reverse order. A shared resource is recomputed from the remaining rules. If
// a resource was changed externally and o.Force is unset, Revert changes nothing and returns a *ChangedError. It returns
// ErrNoRecord if there is nothing to revert.
func Revert(ctx context.Context, h *Host, o Options) error {
	unlock, err := h.lock()
	if err != nil {
		return err
	}
	defer unlock()
	r, err := newEngine(ctx, h, o)
	if err != nil {
		return err
	}
	if len(r.record.Entries) == 0 {
		// A power cut may have left unreferenced originals.
		return errors.Join(r.record.remove(), ErrNoRecord)
	}
	appliedIDs := r.record.ruleIDs()
	ids := o.IDs
	if err := CheckApplied(ids, appliedIDs); err != nil {
		return err
	}
	if len(ids) == 0 {
		ids = appliedIDs
	}
	if err := r.checkUnchanged(ids); err != nil {
		return err
	}
	var errs []error
	for _, e := range slices.Backward(slices.Clone(r.record.Entries)) {
		if ctx.Err() != nil {
			errs = append(errs, fmt.Errorf("%w: run the command again to resume", context.Cause(ctx)))
			break
		}
		if err := r.revertEntry(e, ids); err != nil {
			errs = append(errs, fmt.Errorf("revert %s: %w", e.Key, err))
		}
	}
	r.Host.invalidateCache()
	return errors.Join(append(errs, r.validateAndReload())...)
}

// CheckApplied refuses to revert a rule that is not among the [AppliedRules].
func CheckApplied(ids, applied []string) error {
	for _, id := range ids {
		if slices.Contains(applied, id) {
			continue
		}
		if _, err := Find(id); err != nil {
			return err
		}
		return fmt.Errorf("rule %s has changed nothing on this host: there is nothing to revert", id)
	}
	return nil
}

// checkUnchanged fails if a resource of the given rules was changed externally, unless Force is set.
func (e *engine) checkUnchanged(ids []string) error {
	if e.Force {
		return nil
	}
	changed := &ChangedError{}
	for _, saved := range e.record.Entries {
		if !slices.ContainsFunc(saved.Rules, func(id string) bool { return slices.Contains(ids, id) }) {
			continue
		}
		var f *Finding
		var err error
		if saved.Path != "" {
			f, err = e.pathDrift(saved, true)
		} else {
			f, err = e.systemDrift(e.ctx, saved, true)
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

func (e *engine) revertEntry(saved *entry, ids []string) error {
	if len(saved.Rules) == 0 {
		return e.revertParent(saved)
	}
	remaining := slices.DeleteFunc(slices.Clone(saved.Rules), func(id string) bool { return slices.Contains(ids, id) })
	if len(remaining) == len(saved.Rules) {
		return nil
	}
	next := saved.clone()
	next.Rules, next.Base = remaining, nil
	e.Host.invalidateCache()
	switch {
	case saved.Path != "":
		original, err := e.loadContent(*saved.Original)
		if err != nil {
			return err
		}
		want := original
		if len(remaining) > 0 {
			if want, err = e.applyEdits(saved.Path, original, remaining); err != nil {
				return err
			}
			next.Applied = append(next.Applied, want)
			if err := e.record.put(next); err != nil {
				return err
			}
		}
		if err := e.writeState(saved.Path, want); err != nil {
			return err
		}
		e.logf("%s is %s", saved.Path, describeReverted(remaining))
	case len(remaining) == 0:
		if err := e.restore(e.ctx, *saved.System, e.Force); err != nil {
			return err
		}
		e.logf("%s %s is %s", saved.System.Kind, saved.System.Name, describeReverted(remaining))
	}
	if saved.Service != nil {
		e.pendingReloads = addService(e.pendingReloads, *saved.Service)
	}
	if len(remaining) == 0 {
		return e.record.drop(saved.Key)
	}
	if saved.Path != "" {
		next = next.clone()
		next.Applied = next.Applied[len(next.Applied)-1:]
	}
	return e.record.put(next)
}

func describeReverted(remaining []string) string {
	if len(remaining) == 0 {
		return "restored"
	}
	return "now as required by " + strings.Join(remaining, ", ")
}

// revertParent removes a directory that was made for a file, if it is empty.
func (e *engine) revertParent(saved *entry) error {
	for _, o := range e.record.Entries {
		if strings.HasPrefix(o.Path, saved.Path+"/") {
			return nil // still used
		}
	}
	names, err := os.ReadDir(e.Path(saved.Path))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list %s: %w", saved.Path, err)
	}
	if len(names) > 0 {
		e.logf("note: %s was kept: it contains %s, which pgha did not create", saved.Path, filepath.Join(saved.Path, names[0].Name()))
		return e.record.drop(saved.Key)
	}
	if err := e.writeState(saved.Path, *saved.Original); err != nil {
		return err
	}
	return e.record.drop(saved.Key)
}

// validateAndReload reloads the services whose restored configuration is valid.
func (e *engine) validateAndReload() error {
	var errs []error
	e.pendingReloads = slices.DeleteFunc(e.pendingReloads, func(s Service) bool {
		ctx := context.WithoutCancel(e.ctx)
		if s.Unit != "" && !e.unitExists(ctx, s.Unit) { // purged
			return true
		}
		err := e.runAll(ctx, s.Check)
		if err != nil {
			errs = append(errs, fmt.Errorf("the restored configuration does not validate and was not loaded: %w", err))
		}
		return err != nil
	})
	return errors.Join(append(errs, e.reloadAll())...)
}

func (e *engine) unitExists(ctx context.Context, name string) bool {
	state, _ := e.Run(ctx, "systemctl", "show", "--property=LoadState", "--value", name)
	return strings.TrimSpace(state) != "not-found"
}

// CheckConflicts returns a *ChangedError if a planned change would overwrite an edit made since the last Apply.
func CheckConflicts(changes []Change) error {
	changed := &ChangedError{}
	for _, change := range changes {
		if change.Conflict {
			text := strings.TrimPrefix(change.Key, "path ") + " was changed since the last hardening run:"
			changed.Findings = append(changed.Findings, Finding{Key: change.Key, Rules: change.Rules, Text: text, Diff: change.Diff})
		}
	}
	if len(changed.Findings) > 0 {
		return changed
	}
	return nil
}
