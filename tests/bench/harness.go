package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// harness owns the running clusters.
type harness struct {
	dir, bin string
	clusters map[string]*cluster
	created  int
}

// measure injects a fault into a cluster, creating it if needed. A cluster that does not recover is discarded.
func (h *harness) measure(ctx context.Context, name string, fault scenario) (Run, error) {
	c, err := h.cluster(ctx, name)
	if err != nil {
		return Run{}, err
	}
	r, err := c.measure(ctx, fault)
	if err != nil || r.Broken != "" {
		err = errors.Join(err, h.drop(name))
	}
	return r, err
}

// drop destroys a system's cluster, if any.
func (h *harness) drop(name string) error {
	c := h.clusters[name]
	if c == nil {
		return nil
	}
	delete(h.clusters, name)
	return errors.Join(c.close(), c.deleteData())
}

// measureCosts measures a new, idle cluster of each system. They share the period, because each process's usage is counted separately.
func (h *harness) measureCosts(ctx context.Context, systems []string) ([][]Cost, error) {
	if err := h.close(); err != nil {
		return nil, err
	}
	for _, name := range systems {
		if _, err := h.cluster(ctx, name); err != nil {
			return nil, err
		}
	}
	const timeout = settleTime + idleTime + waitTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("not within %s", timeout))
	defer cancel()
	costs, errs := make([][]Cost, len(systems)), make([]error, len(systems))
	var all sync.WaitGroup
	for i, name := range systems {
		all.Go(func() {
			costs[i], errs[i] = h.clusters[name].measureIdle(ctx)
			costs[i] = append(costs[i], h.clusters[name].setupCosts()...)
		})
	}
	all.Wait()
	return costs, errors.Join(errs...)
}

func (h *harness) cluster(ctx context.Context, name string) (*cluster, error) {
	if c := h.clusters[name]; c != nil {
		return c, nil
	}
	return h.bringUp(ctx, name, allHosts)
}

// bringUp creates a cluster. Only pgha supports hosts other than allHosts.
func (h *harness) bringUp(ctx context.Context, name string, hosts []string) (*cluster, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 2*waitTimeout, fmt.Errorf("not within %s", 2*waitTimeout))
	defer cancel()
	h.created++
	dir := filepath.Join(h.dir, fmt.Sprintf("%s-%d", name, h.created))
	if err := os.Mkdir(dir, 0o711); err != nil {
		return nil, fmt.Errorf("make directory: %w", err)
	}
	start := time.Now()
	var s system
	var err error
	if profile, ok := strings.CutPrefix(name, stressPrefix); ok {
		s, err = newStressSystem(ctx, dir, h.bin, profile)
	} else if name == baselineSystem {
		s, err = newPgha(ctx, dir, h.baselineBin(), hosts)
	} else if name == "pgha" || name == pooledSystem {
		s, err = newPgha(ctx, dir, h.bin, hosts)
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
	h.clusters[name] = &cluster{system: s, name: name, dir: dir}
	return h.clusters[name], nil
}

func (h *harness) close() error {
	var errs []error
	for name := range h.clusters {
		errs = append(errs, h.drop(name))
	}
	return errors.Join(errs...)
}
