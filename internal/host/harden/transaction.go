package harden

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"
)

// transaction is the change that one rule needs.
type transaction struct {
	*run
	rule     Rule
	undo     []undo
	keys     []string // of the entries that it has touched
	services []Service
}

// undo takes back one step: the note about a thing, or what was done to it.
type undo struct {
	key  string
	note bool
	do   func(ctx context.Context) error
}

// apply makes the changes, each after its way back is on disk. A conflict says
// what somebody else has changed.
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
			t, err := tx.target(path, []string{tx.rule.ID})
			if err != nil {
				return "", err
			}
			if t.conflict {
				return fmt.Sprintf("%s was changed since pgha did, and is left alone (--force changes it all the same):\n%s", path, t.foreign), nil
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

func (tx *transaction) applyPath(t target, service *Service) error {
	if t.entry == nil && t.now.same(t.want) {
		return nil
	}
	if err := tx.makeParents(t); err != nil {
		return err
	}
	if service != nil {
		tx.services = addService(tx.services, *service)
	}
	next := &entry{Key: "path " + t.path, Path: t.path, Was: &t.now, At: time.Now().UTC()}
	if t.entry != nil {
		next = t.entry.clone()
		next.Base = t.base
	}
	if service != nil {
		next.Service = service
	}
	next.hold(tx.rule.ID)
	next.Left = append(next.Left, t.want)
	if err := tx.change(next); err != nil {
		return err
	}
	if t.now.same(t.want) {
		return nil
	}
	tx.undo = append(tx.undo, undo{key: next.Key, do: func(context.Context) error { return tx.setPath(t.path, t.now) }})
	return tx.setPath(t.path, t.want)
}

// makeParents makes the directories above a new file, each with an entry.
func (tx *transaction) makeParents(t target) error {
	if t.want.Type == absent {
		return nil
	}
	var missing []string
	for dir := filepath.Dir(t.path); !tx.Exists(dir) && dir != "/"; dir = filepath.Dir(dir) {
		missing = append(missing, dir)
	}
	slices.Reverse(missing)
	for _, path := range missing {
		was, want := pathState{Type: absent}, pathState{Type: dir, Mode: 0o755}
		next := &entry{Key: "path " + path, Path: path, Was: &was, Left: []pathState{want}, At: time.Now().UTC()}
		if err := tx.change(next); err != nil {
			return err
		}
		tx.undo = append(tx.undo, undo{key: next.Key, do: func(context.Context) error { return tx.setPath(path, was) }})
		if err := tx.setPath(path, want); err != nil {
			return err
		}
	}
	return nil
}

func (tx *transaction) applySystem(item systemItem) error {
	_, ok, err := item.Found(tx.ctx, tx.Host)
	if err != nil {
		return err
	}
	e := tx.record.find(item.Key())
	switch {
	case ok && e == nil:
		return nil
	case ok:
		next := e.clone()
		next.hold(tx.rule.ID)
		return tx.change(next)
	}
	saved, err := item.save(tx.ctx, tx.Host)
	if err != nil {
		return err
	}
	next := &entry{Key: item.Key(), System: &saved, At: time.Now().UTC()}
	if e != nil { // changed by somebody or by a boot: the way back leads to what was there first
		next = e.clone()
		first := *e.System
		first.Left = ""
		next.System = &first
	}
	next.hold(tx.rule.ID)
	if s := item.service(); s != nil {
		next.Service = s
		tx.services = addService(tx.services, *s)
	}
	pending := *next.System
	pending.Left = "" // not known to be there yet
	next.System = &pending
	if err := tx.change(next); err != nil {
		return err
	}
	tx.undo = append(tx.undo, undo{key: next.Key, do: func(ctx context.Context) error { return tx.restore(ctx, saved, true) }})
	tx.step("before " + item.Key())
	if err := item.apply(tx.ctx, tx.Host); err != nil {
		return err
	}
	tx.step("after " + item.Key())
	return nil
}

// change notes an entry on disk, and how to take the note back.
func (tx *transaction) change(next *entry) error {
	before := tx.record.find(next.Key)
	tx.keys = append(tx.keys, next.Key)
	tx.undo = append(tx.undo, undo{key: next.Key, note: true, do: func(context.Context) error {
		if before != nil {
			return tx.record.put(before)
		}
		return tx.record.drop(next.Key)
	}})
	tx.Host.changed()
	return tx.record.put(next)
}

// validate has the services look at their configuration, and then looks whether
// the rule holds.
func (tx *transaction) validate() error {
	tx.Host.changed()
	for _, s := range tx.services {
		if err := tx.runAll(tx.ctx, s.Check); err != nil {
			return fmt.Errorf("it does not validate: %w", err)
		}
	}
	for _, item := range tx.items[tx.rule.ID] {
		found, ok, err := item.Found(tx.ctx, tx.Host)
		if err != nil {
			return err
		}
		if !ok {
			if _, probe := item.(Probe); probe && len(tx.undo) == 0 {
				return errLeft
			}
			return fmt.Errorf("it has no effect: %s; wanted: %s", found, item.Wanted())
		}
	}
	return nil
}

// commit writes down what has become of what was changed.
func (tx *transaction) commit() error {
	for _, key := range tx.keys {
		e := tx.record.find(key)
		switch {
		case e.Path != "":
			e.Left = e.Left[len(e.Left)-1:]
		case e.System.Left == "":
			left, err := tx.current(tx.ctx, *e.System)
			if err != nil {
				return err
			}
			e.System.Left = left
			for path := range e.System.Paths {
				now, err := tx.path(path)
				if err != nil {
					return err
				}
				if e.System.PathsLeft == nil {
					e.System.PathsLeft = map[string]pathState{}
				}
				e.System.PathsLeft[path] = now
			}
		}
	}
	return tx.record.save()
}

// rollback undoes the transaction, even when the context has ended. What cannot be
// undone stays in the record, for revert.
func (tx *transaction) rollback() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(tx.ctx), 5*time.Minute)
	defer cancel()
	var errs []error
	failed := map[string]bool{}
	for _, u := range slices.Backward(tx.undo) {
		if u.note && failed[u.key] {
			continue
		}
		if err := u.do(ctx); err != nil {
			failed[u.key] = true
			errs = append(errs, fmt.Errorf("put %s back (pgha harden revert tries again): %w", u.key, err))
		}
	}
	delete(tx.items, tx.rule.ID)
	tx.Host.changed()
	return errors.Join(errs...)
}
