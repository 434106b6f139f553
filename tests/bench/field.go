package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// field is where the clusters are.
type field struct {
	dir, bin string
	up       map[string]*cluster
	made     int
}

// measure does a fault to a cluster, which is made if there is none. One that
// does not get over it is not used again.
func (f *field) measure(ctx context.Context, name string, fault row) (Run, error) {
	c, err := f.cluster(ctx, name)
	if err != nil {
		return Run{}, err
	}
	r, err := c.measure(ctx, fault)
	if err != nil || r.Broken != "" {
		err = errors.Join(err, f.drop(name))
	}
	return r, err
}

// drop ends a system's cluster, if there is one.
func (f *field) drop(name string) error {
	c := f.up[name]
	if c == nil {
		return nil
	}
	delete(f.up, name)
	return c.close()
}

// costs measures a new cluster, first while nobody uses it and then under load.
func (f *field) costs(ctx context.Context, name string) ([]Cost, error) {
	if err := f.drop(name); err != nil {
		return nil, err
	}
	c, err := f.cluster(ctx, name)
	if err != nil {
		return nil, err
	}
	const within = settleTime + idleTime + patience
	ctx, cancel := context.WithTimeoutCause(ctx, within, fmt.Errorf("not within %s", within))
	defer cancel()
	primary, err := c.healthy(ctx)
	if err != nil {
		return nil, err
	}
	idle, err := c.idle(ctx, primary)
	if err != nil {
		return nil, err
	}
	load, err := c.load(ctx, primary)
	return slices.Concat(c.made(), idle, load), err
}

func (f *field) cluster(ctx context.Context, name string) (*cluster, error) {
	if c := f.up[name]; c != nil {
		return c, nil
	}
	return f.bringUp(ctx, name, allHosts)
}

// bringUp makes a cluster with these hosts; only pgha's can have others than usual.
func (f *field) bringUp(ctx context.Context, name string, hosts []string) (*cluster, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 2*patience, fmt.Errorf("not within %s", 2*patience))
	defer cancel()
	f.made++
	dir := filepath.Join(f.dir, fmt.Sprintf("%s-%d", name, f.made))
	if err := os.Mkdir(dir, 0o711); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	began := time.Now()
	var s system
	var err error
	if profile, ok := strings.CutPrefix(name, underStress); ok {
		s, err = newStressed(ctx, dir, f.bin, profile)
	} else if name == "pgha" {
		s, err = newPgha(ctx, dir, f.bin, hosts)
	} else {
		s, err = newStock(ctx, dir)
	}
	if err != nil {
		return nil, err
	}
	if err := s.up(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("bring up %s: %w", name, err), s.close())
	}
	say("%-5s is up after %s", name, time.Since(began).Round(time.Second))
	f.up[name] = &cluster{system: s, name: name, dir: dir}
	return f.up[name], nil
}

func (f *field) close() error {
	var errs []error
	for name := range f.up {
		errs = append(errs, f.drop(name))
	}
	return errors.Join(errs...)
}
