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
func (tx *transaction) apply() (conflict string, err error) {
	done := map[string]bool{}
	for _, item := range tx.items[tx.rule.ID] {
		if err := context.Cause(tx.ctx); err != nil {
			return "", err
		}
		switch item := item.(type) {
		case pathItem:
			path, err := item.path(tx.Host)
			if err != nil {
				return "", err
			}
			if done[path] {
				continue
			}
			done[path] = true
			t, err := tx.planPath(path, []string{tx.rule.ID})
			if err != nil {
				return "", err
			}
			if t.conflict {
				return fmt.Sprintf("%s was changed since the last hardening run, and was skipped (--force changes it anyway):\n%s",
					path, t.externalDiff), nil
			}
			if err := tx.applyPath(t, item.service()); err != nil {
				return "", err
			}
		case systemItem:
			if err := tx.applySystem(item); err != nil {
				return "", err
			}
		}
	}
	return "", nil
}

func (tx *transaction) applyPath(t pathChange, service *Service) error {
	if t.entry == nil && t.current.equal(t.want) {
		return nil
	}
	if err := tx.makeParents(t); err != nil {
		return err
	}
	if service != nil {
		tx.services = addService(tx.services, *service)
	}
	next := &entry{Key: "path " + t.path, Path: t.path, Original: &t.current, At: time.Now().UTC()}
	if t.entry != nil {
		next = t.entry.clone()
		next.Base = t.base
	}
	if service != nil {
		next.Service = service
	}
	next.addRule(tx.rule.ID)
	next.Applied = append(next.Applied, t.want)
	if err := tx.recordEntry(next); err != nil {
		return err
	}
	if t.current.equal(t.want) {
		return nil
	}
	tx.undo = append(tx.undo, undoStep{key: next.Key, do: func(context.Context) error { return tx.writeState(t.path, t.current) }})
	return tx.writeState(t.path, t.want)
}

// makeParents creates and records the missing parent directories of a new file.
func (tx *transaction) makeParents(t pathChange) error {
	if t.want.Type == typeAbsent {
		return nil
	}
	var missing []string
	for dir := filepath.Dir(t.path); !tx.Exists(dir) && dir != "/"; dir = filepath.Dir(dir) {
		missing = append(missing, dir)
	}
	slices.Reverse(missing)
	for _, path := range missing {
		original, want := pathState{Type: typeAbsent}, pathState{Type: typeDir, Mode: 0o755}
		next := &entry{Key: "path " + path, Path: path, Original: &original, Applied: []pathState{want}, At: time.Now().UTC()}
		if err := tx.recordEntry(next); err != nil {
			return err
		}
		tx.undo = append(tx.undo, undoStep{key: next.Key, do: func(context.Context) error { return tx.writeState(path, original) }})
		if err := tx.writeState(path, want); err != nil {
			return err
		}
	}
	return nil
}

func (tx *transaction) applySystem(item systemItem) error {
	_, ok, err := item.Inspect(tx.ctx, tx.Host)
	if err != nil {
		return err
	}
	e := tx.record.find(item.Key())
	switch {
	case ok && e == nil:
		return nil
	case ok:
		next := e.clone()
		next.addRule(tx.rule.ID)
		return tx.recordEntry(next)
	}
	saved, err := item.save(tx.ctx, tx.Host)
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
	next.addRule(tx.rule.ID)
	if s := item.service(); s != nil {
		next.Service = s
		tx.services = addService(tx.services, *s)
	}
	pending := *next.System
	pending.Applied = "" // unknown until commit
	next.System = &pending
	if err := tx.recordEntry(next); err != nil {
		return err
	}
	tx.undo = append(tx.undo, undoStep{key: next.Key, do: func(ctx context.Context) error { return tx.restore(ctx, saved, true) }})
	tx.crashPoint("before " + item.Key())
	if err := item.apply(tx.ctx, tx.Host); err != nil {
		return err
	}
	tx.crashPoint("after " + item.Key())
	return nil
}

// recordEntry saves an entry and registers its undo step.
func (tx *transaction) recordEntry(next *entry) error {
	before := tx.record.find(next.Key)
	tx.keys = append(tx.keys, next.Key)
	tx.undo = append(tx.undo, undoStep{key: next.Key, recordOnly: true, do: func(context.Context) error {
		if before != nil {
			return tx.record.put(before)
		}
		return tx.record.drop(next.Key)
	}})
	tx.Host.invalidateCache()
	return tx.record.put(next)
}

// validate runs the services' configuration checks, then verifies that the rule is satisfied.
func (tx *transaction) validate() error {
	tx.Host.invalidateCache()
	for _, s := range tx.services {
		if err := tx.runAll(tx.ctx, s.Check); err != nil {
			return fmt.Errorf("the new configuration does not validate: %w", err)
		}
	}
	for _, item := range tx.items[tx.rule.ID] {
		found, ok, err := item.Inspect(tx.ctx, tx.Host)
		if err != nil {
			return err
		}
		if !ok {
			if _, probe := item.(Probe); probe && len(tx.undo) == 0 {
				return errNeedsOperator
			}
			return fmt.Errorf("the change has no effect: %s; wanted: %s", found, item.Wanted())
		}
	}
	return nil
}

// commit records the final state of the changed resources.
func (tx *transaction) commit() error {
	for _, key := range tx.keys {
		e := tx.record.find(key)
		switch {
		case e.Path != "":
			e.Applied = e.Applied[len(e.Applied)-1:]
		case e.System.Applied == "":
			applied, err := tx.currentState(tx.ctx, *e.System)
			if err != nil {
				return err
			}
			e.System.Applied = applied
			for path := range e.System.Paths {
				current, err := tx.readState(path)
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
	return tx.record.save()
}

// rollback undoes the transaction, even if the context is canceled. Changes that cannot be undone stay in the record for Revert.
func (tx *transaction) rollback() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(tx.ctx), 5*time.Minute)
	defer cancel()
	var errs []error
	failed := map[string]bool{}
	for _, u := range slices.Backward(tx.undo) {
		if u.recordOnly && failed[u.key] {
			continue
		}
		if err := u.do(ctx); err != nil {
			failed[u.key] = true
			errs = append(errs, fmt.Errorf("roll back %s (pgha harden revert tries again): %w", u.key, err))
		}
	}
	delete(tx.items, tx.rule.ID)
	tx.Host.invalidateCache()
	return errors.Join(errs...)
}
