package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"pgha/tests/kit/lab"
)

// harness owns the running clusters.
type harness struct {
	dir, bin string
	clusters map[string]*cluster
	created  int
	// cloudDisks applies to the clusters that are created next.
	cloudDisks bool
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

// dropOthers destroys the clusters of all other systems, which would add load.
func (h *harness) dropOthers(name string) error {
	var errs []error
	for other := range h.clusters {
		if other != name {
			errs = append(errs, h.drop(other))
		}
	}
	return errors.Join(errs...)
}

func (h *harness) cluster(ctx context.Context, name string) (*cluster, error) {
	if c := h.clusters[name]; c != nil {
		return c, nil
	}
	return h.bringUp(ctx, name, allHosts)
}

// onlyNewCluster replaces all clusters with a new one.
func (h *harness) onlyNewCluster(ctx context.Context, name string) (*cluster, error) {
	if err := h.close(); err != nil {
		return nil, err
	}
	return h.cluster(ctx, name)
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
	} else if name == "pgha" || name == pooledSystem {
		s, err = newPgha(ctx, dir, h.bin, hosts, func(o *lab.Options) { o.CloudDisks = h.cloudDisks })
	} else {
		s, err = newStock(ctx, dir, timersBySystem[name], h.cloudDisks)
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

func (h *harness) close() error { return h.dropOthers("") }

// deleteData frees the disk space of the databases and backups. The logs remain.
func (c *cluster) deleteData() error {
	images, err := filepath.Glob(filepath.Join(c.dir, "hosts", "*.img"))
	errs := []error{err, os.RemoveAll(c.repoDir())}
	for _, image := range images {
		errs = append(errs, os.Remove(image))
	}
	for _, h := range c.hosts().Hosts() {
		errs = append(errs, os.RemoveAll(filepath.Join(h.Host.Dir(), "lib")))
	}
	return errors.Join(errs...)
}
