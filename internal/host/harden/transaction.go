package harden

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"
)

// transaction applies one rule and can roll it back.
type transaction struct {
	*engine
	rule     Rule
	undo     []undoStep
	keys     []string // keys of the modified entries
	services []Service
}

// undoStep reverses one change to a resource or to its record entry.
type undoStep struct {
	key        string
	recordOnly bool
	do         func(ctx context.Context) error
}

// apply makes each change after its undo information is on disk. A non-empty conflict describes an external change.
func (t *transaction) apply() (conflict string, err error) {
	done := map[string]bool{}
	for _, item := range t.items[t.rule.ID] {
		if err := context.Cause(t.ctx); err != nil {
			return "", err
		}
		switch item := item.(type) {
		case pathItem:
			path, err := item.path(t.Host)
			if err != nil {
				return "", err
			}
			if done[path] {
				continue
			}
			done[path] = true
			change, err := t.planPath(path, []string{t.rule.ID})
			if err != nil {
				return "", err
			}
			if change.conflict {
				return fmt.Sprintf("%s was changed since the last hardening run, and was skipped (--force changes it anyway):\n%s",
					path, change.externalDiff), nil
			}
			if err := t.applyPath(change, item.service()); err != nil {
				return "", err
			}
		case systemItem:
			if err := t.applySystem(item); err != nil {
				return "", err
			}
		}
	}
	return "", nil
}

func (t *transaction) applyPath(change pathChange, service *Service) error {
	if change.entry == nil && change.current.equal(change.want) {
		return nil
	}
	if err := t.makeParents(change); err != nil {
		return err
	}
	if service != nil {
		t.services = addService(t.services, *service)
	}
	next := &entry{Key: "path " + change.path, Path: change.path, Original: &change.current, At: time.Now().UTC()}
	if change.entry != nil {
		next = change.entry.clone()
		next.Base = change.base
	}
	if service != nil {
		next.Service = service
	}
	next.addRule(t.rule.ID)
	next.Applied = append(next.Applied, change.want)
	if err := t.recordEntry(next); err != nil {
		return err
	}
	if change.current.equal(change.want) {
		return nil
	}
	t.undo = append(t.undo, undoStep{key: next.Key, do: func(context.Context) error { return t.writeState(change.path, change.current) }})
	return t.writeState(change.path, change.want)
}

// makeParents creates and records the missing parent directories of a new file.
func (t *transaction) makeParents(change pathChange) error {
	if change.want.Type == typeAbsent {
		return nil
	}
	var missing []string
	for dir := filepath.Dir(change.path); !t.Exists(dir) && dir != "/"; dir = filepath.Dir(dir) {
		missing = append(missing, dir)
	}
	slices.Reverse(missing)
	for _, path := range missing {
		original, want := pathState{Type: typeAbsent}, pathState{Type: typeDir, Mode: 0o755}
		next := &entry{Key: "path " + path, Path: path, Original: &original, Applied: []pathState{want}, At: time.Now().UTC()}
		if err := t.recordEntry(next); err != nil {
			return err
		}
		t.undo = append(t.undo, undoStep{key: next.Key, do: func(context.Context) error { return t.writeState(path, original) }})
		if err := t.writeState(path, want); err != nil {
			return err
		}
	}
	return nil
}

func (t *transaction) applySystem(item systemItem) error {
	_, ok, err := item.Inspect(t.ctx, t.Host)
	if err != nil {
		return err
	}
	e := t.record.find(item.Key())
	switch {
	case ok && e == nil:
		return nil
	case ok:
		next := e.clone()
		next.addRule(t.rule.ID)
		return t.recordEntry(next)
	}
	saved, err := item.save(t.ctx, t.Host)
	if err != nil {
		return err
	}
	next := &entry{Key: item.Key(), System: &saved, At: time.Now().UTC()}
	if e != nil { // changed externally or by a boot: keep the first original
		next = e.clone()
		first := *e.System
		first.Applied = ""
		next.System = &first
	}
	next.addRule(t.rule.ID)
	if s := item.service(); s != nil {
		next.Service = s
		t.services = addService(t.services, *s)
	}
	pending := *next.System
	pending.Applied = "" // unknown until commit
	next.System = &pending
	if err := t.recordEntry(next); err != nil {
		return err
	}
	t.undo = append(t.undo, undoStep{key: next.Key, do: func(ctx context.Context) error { return t.restore(ctx, saved, true) }})
	t.crashPoint("before " + item.Key())
	if err := item.apply(t.ctx, t.Host); err != nil {
		return err
	}
	t.crashPoint("after " + item.Key())
	return nil
}

// recordEntry saves an entry and registers its undo step.
func (t *transaction) recordEntry(next *entry) error {
	before := t.record.find(next.Key)
	t.keys = append(t.keys, next.Key)
	t.undo = append(t.undo, undoStep{key: next.Key, recordOnly: true, do: func(context.Context) error {
		if before != nil {
			return t.record.put(before)
		}
		return t.record.drop(next.Key)
	}})
	t.Host.invalidateCache()
	return t.record.put(next)
}

// validate runs the services' configuration checks, then verifies that the rule is satisfied.
func (t *transaction) validate() error {
	t.Host.invalidateCache()
	for _, s := range t.services {
		if err := t.runAll(t.ctx, s.Check); err != nil {
			return fmt.Errorf("the new configuration does not validate: %w", err)
		}
	}
	for _, item := range t.items[t.rule.ID] {
		found, ok, err := item.Inspect(t.ctx, t.Host)
		if err != nil {
			return err
		}
		if !ok {
			if _, probe := item.(Probe); probe && len(t.undo) == 0 {
				return errNeedsOperator
			}
			return fmt.Errorf("the change has no effect: %s; wanted: %s", found, item.Wanted())
		}
	}
	return nil
}

// commit records the final state of the changed resources.
func (t *transaction) commit() error {
	for _, key := range t.keys {
		e := t.record.find(key)
		switch {
		case e.Path != "":
			e.Applied = e.Applied[len(e.Applied)-1:]
		case e.System.Applied == "":
			applied, err := t.currentState(t.ctx, *e.System)
			if err != nil {
				return err
			}
			e.System.Applied = applied
			for path := range e.System.Paths {
				current, err := t.readState(path)
				if err != nil {
					return err
				}
				if e.System.AppliedPaths == nil {
					e.System.AppliedPaths = map[string]pathState{}
				}
				e.System.AppliedPaths[path] = current
			}
		}
	}
	return t.record.save()
}

// rollback undoes the transaction, even if the context is canceled. Changes that cannot be undone stay in the record for Revert.
func (t *transaction) rollback() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.ctx), 5*time.Minute)
	defer cancel()
	var errs []error
	failed := map[string]bool{}
	for _, u := range slices.Backward(t.undo) {
		if u.recordOnly && failed[u.key] {
			continue
		}
		if err := u.do(ctx); err != nil {
			failed[u.key] = true
			errs = append(errs, fmt.Errorf("roll back %s (pgha harden revert tries again): %w", u.key, err))
		}
	}
	delete(t.items, t.rule.ID)
	t.Host.invalidateCache()
	return errors.Join(errs...)
}
