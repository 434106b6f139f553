package harden

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
)

// recordVersion is the format version. A newer record is rejected.
const recordVersion = 1

// record lists the changed resources and their original states, in order of first change. It is written to disk before the host
// is changed.
type record struct {
	Version int      `json:"version"`
	Entries []*entry `json:"entries"`

	h *Host
}

// entry is one changed resource, identified by either Path or System.
type entry struct {
	Key      string       `json:"key"`
	Rules    []string     `json:"rules"` // owners; empty only for a created parent directory
	At       time.Time    `json:"at"`
	Path     string       `json:"path,omitempty"`
	Original *pathState   `json:"was,omitempty"`
	Applied  []pathState  `json:"left,omitempty"` // state set by pgha; several during a change
	Base     *pathState   `json:"base,omitempty"` // replaces Original as edit base after a forced apply
	System   *systemState `json:"system,omitempty"`
	Service  *Service     `json:"service,omitempty"`
}

func (e *entry) clone() *entry {
	c := *e
	c.Rules, c.Applied = slices.Clone(e.Rules), slices.Clone(e.Applied)
	return &c
}

func (e *entry) addRule(rule string) {
	if !slices.Contains(e.Rules, rule) {
		e.Rules = append(e.Rules, rule)
	}
}

func (h *Host) recordPath() string { return filepath.Join(h.Path(h.Dir), "record.json") }
func (h *Host) blobPath(sum string) string {
	return filepath.Join(h.Path(h.Dir), "originals", sum)
}

// loadRecord reads the record, which is empty if its file does not exist.
func (h *Host) loadRecord() (*record, error) {
	r := &record{Version: recordVersion, h: h}
	err := fsx.ReadJSON(h.recordPath(), r)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if r.Version != recordVersion {
		return nil, fmt.Errorf("%s has version %d, but this binary supports %d: use the version of pgha that wrote it",
			h.recordPath(), r.Version, recordVersion)
	}
	return r, nil
}

// find returns the entry of a key, nil for none.
func (r *record) find(key string) *entry {
	for _, e := range r.Entries {
		if e.Key == key {
			return e
		}
	}
	return nil
}

// put adds or replaces an entry and saves the record.
func (r *record) put(e *entry) error {
	i := slices.IndexFunc(r.Entries, func(o *entry) bool { return o.Key == e.Key })
	if i >= 0 {
		r.Entries[i] = e
	} else {
		r.Entries = append(r.Entries, e)
	}
	return r.save()
}

// drop deletes an entry and saves the record.
func (r *record) drop(key string) error {
	r.Entries = slices.DeleteFunc(r.Entries, func(e *entry) bool { return e.Key == key })
	return r.save()
}

// ruleIDs returns the IDs of all rules that own an entry.
func (r *record) ruleIDs() []string {
	var all []string
	for _, e := range r.Entries {
		for _, id := range e.Rules {
			if !slices.Contains(all, id) {
				all = append(all, id)
			}
		}
	}
	return all
}

// save writes the referenced file contents first, then the record. An empty record is deleted with its directories.
func (r *record) save() error {
	h := r.h
	h.crashPoint("before record")
	if len(r.Entries) == 0 {
		return r.remove()
	}
	if err := os.MkdirAll(filepath.Dir(h.Path(h.Dir)), 0o711); err != nil {
		return fmt.Errorf("create the record directory: %w", err)
	}
	if err := os.MkdirAll(filepath.Join(h.Path(h.Dir), "originals"), 0o700); err != nil {
		return fmt.Errorf("create the record directory: %w", err)
	}
	saveBlob := func(s pathState) error {
		if s.Type != typeFile || s.data == nil {
			return nil
		}
		if _, err := os.Stat(h.blobPath(s.Sum)); err == nil {
			return nil
		}
		return fsx.WriteFile(h.blobPath(s.Sum), s.data, 0o600, fsx.KeepOwner, fsx.KeepOwner)
	}
	for _, e := range r.Entries {
		states := slices.Clone(e.Applied)
		for _, s := range []*pathState{e.Original, e.Base} {
			if s != nil {
				states = append(states, *s)
			}
		}
		if e.System != nil {
			states = slices.AppendSeq(states, maps.Values(e.System.Paths))
			states = slices.AppendSeq(states, maps.Values(e.System.AppliedPaths))
		}
		for _, s := range states {
			if err := saveBlob(s); err != nil {
				return fmt.Errorf("save original: %w", err)
			}
		}
	}
	h.crashPoint("between originals and record")
	if err := fsx.WriteJSON(h.recordPath(), r, 0o600); err != nil {
		return err
	}
	h.crashPoint("after record")
	return nil
}

func (r *record) remove() error {
	// Delete the record first: leftover originals are ignored without it.
	if err := os.Remove(r.h.recordPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove record: %w", err)
	}
	if err := os.RemoveAll(r.h.Path(r.h.Dir)); err != nil {
		return fmt.Errorf("remove originals: %w", err)
	}
	// pgha's own directory stays if there is anything else in it.
	_ = os.Remove(filepath.Dir(r.h.Path(r.h.Dir)))
	return nil
}

// loadContent returns a recorded state with its file content.
func (h *Host) loadContent(s pathState) (pathState, error) {
	if s.Type != typeFile || s.data != nil {
		return s, nil
	}
	data, err := os.ReadFile(h.blobPath(s.Sum))
	if err != nil {
		return s, fmt.Errorf("read original: %w", err)
	}
	if checksum(data) != s.Sum {
		return s, fmt.Errorf("%s is damaged: checksum mismatch", h.blobPath(s.Sum))
	}
	s.data = data
	return s, nil
}

// lock prevents concurrent runs. The lock file is outside the record's directory, which a revert deletes.
func (h *Host) lock() (unlock func(), err error) {
	path := h.Path("/run/pgha-harden.lock")
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, errors.New("another pgha harden is running on this host: wait until it finishes")
	}
	return func() { _ = f.Close() }, nil
}
