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

// harness owns the running clusters.
type harness struct {
	dir, bin string
	clusters map[string]*cluster
	created  int
}

// measure injects a fault into a cluster, creating it if needed. A cluster that does not recover is discarded.
func (f *harness) measure(ctx context.Context, name string, fault scenario) (Run, error) {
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

// drop destroys a system's cluster, if any.
func (f *harness) drop(name string) error {
	c := f.clusters[name]
	if c == nil {
		return nil
	}
	delete(f.clusters, name)
	return c.close()
}

// measureCosts measures a new cluster, first idle and then under load.
func (f *harness) measureCosts(ctx context.Context, name string) ([]Cost, error) {
	if err := f.drop(name); err != nil {
		return nil, err
	}
	c, err := f.cluster(ctx, name)
	if err != nil {
		return nil, err
	}
	const timeout = settleTime + idleTime + waitTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("not within %s", timeout))
	defer cancel()
	primary, err := c.awaitHealthy(ctx)
	if err != nil {
		return nil, err
	}
	idle, err := c.measureIdle(ctx, primary)
	if err != nil {
		return nil, err
	}
	load, err := c.measureLoad(ctx, primary)
	return slices.Concat(c.setupCosts(), idle, load), err
}

func (f *harness) cluster(ctx context.Context, name string) (*cluster, error) {
	if c := f.clusters[name]; c != nil {
		return c, nil
	}
	return f.bringUp(ctx, name, allHosts)
}

// bringUp creates a cluster. Only pgha supports hosts other than allHosts.
func (f *harness) bringUp(ctx context.Context, name string, hosts []string) (*cluster, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 2*waitTimeout, fmt.Errorf("not within %s", 2*waitTimeout))
	defer cancel()
	f.created++
	dir := filepath.Join(f.dir, fmt.Sprintf("%s-%d", name, f.created))
	if err := os.Mkdir(dir, 0o711); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	start := time.Now()
	var s system
	var err error
	if profile, ok := strings.CutPrefix(name, stressPrefix); ok {
		s, err = newStressSystem(ctx, dir, f.bin, profile)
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
	logf("%-5s is up after %s", name, time.Since(start).Round(time.Second))
	f.clusters[name] = &cluster{system: s, name: name, dir: dir}
	return f.clusters[name], nil
}

func (f *harness) close() error {
	var errs []error
	for name := range f.clusters {
		errs = append(errs, f.drop(name))
	}
	return errors.Join(errs...)
}
