package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// cloneStep names the run in which a node clones a large database.
const cloneStep = "clone"

// Clone is the duration of a join and its effect on the gate owner's lease renewals.
type Clone struct {
	GB   int     `json:"gb"`
	Took float64 `json:"seconds"` // from pgha join until the cluster is healthy
	// Slowest is an upper bound on the latency of successful lease renewals. Lease is the time without a renewal after which the
	// gate closes.
	Slowest  Millis `json:"slowest_heartbeat_ms"`
	Lease    Millis `json:"promise_ms"`
	Renewals int    `json:"heartbeats"` // successful
	Failed   int    `json:"failed_heartbeats"`
	Fenced   int    `json:"fenced"` // how often the gate closed
}

// String formats the result for the progress log.
func (c Clone) String() string {
	return fmt.Sprintf("%d GB in %.0f s; %d heartbeats within %s s, %d without an answer; the gate shut %d times", c.GB, c.Took, c.Renewals,
		formatSeconds(float64(c.Slowest)), c.Failed, c.Fenced)
}

// cloneSize returns the database size in GB from SIZE.
func cloneSize() (int, error) {
	size := os.Getenv("SIZE")
	if size == "" {
		return 10, nil
	}
	gb, err := strconv.Atoi(size)
	if err != nil || gb < 1 {
		return 0, fmt.Errorf("SIZE is %q, and no number of GB", size)
	}
	return gb, nil
}

// cloneTimeoutPerGB covers filling and cloning the database.
const cloneTimeoutPerGB = time.Minute

// measureClone joins a second data node to a large primary while clients write. The witness joins first, so that lease renewals
// cross the network.
func (h *harness) measureClone(ctx context.Context, gb int) (g ScaleRun, err error) {
	if err := h.close(); err != nil {
		return g, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout+time.Duration(gb)*cloneTimeoutPerGB)
	defer cancel()
	const primary, joiner = "n1", "n2"
	c, err := h.bringUp(ctx, "pgha", []string{primary, witness})
	if err != nil {
		return g, err
	}
	defer func() { err = errors.Join(err, h.drop("pgha")) }()
	if err := c.createTables(ctx, primary); err != nil {
		return g, err
	}
	if err := c.fill(ctx, primary, gb, repetitiveContent); err != nil {
		return g, err
	}
	s := c.system.(*pghaSystem)
	before, err := s.metrics(ctx, primary)
	if err != nil {
		return g, err
	}
	first := c.ids.Add(1)
	w, err := c.startWorkload(ctx)
	if err != nil {
		return g, err
	}
	defer w.stop()
	if err := w.awaitServed(ctx, false); err != nil {
		return g, err
	}
	g = ScaleRun{Step: cloneStep, Run: Run{System: c.name, Row: cloneStep, Date: time.Now().UTC()}, Clone: &Clone{GB: gb}}
	start := w.history.Now()
	if err := s.AddHosts(ctx, joiner); err != nil {
		return g, err
	}
	if err := s.join(ctx, joiner); err != nil {
		return g, err
	}
	s.hostNames = append(s.hostNames, joiner)
	newPrimary, err := c.awaitHealthy(ctx)
	if err != nil {
		return g, err
	}
	end := w.history.Now()
	w.stop()
	have, err := c.rowIDs(ctx, newPrimary, first)
	if err != nil {
		return g, err
	}
	ops := w.history.Ops()
	g.evaluate(scenario{}, primary, ops, have, start, end)
	if err := appendLines(filepath.Join(c.dir, cloneStep+".jsonl"), ops...); err != nil {
		return g, err
	}
	g.Clone.Took = (end - start).Seconds()
	after, err := s.metrics(ctx, primary)
	if err != nil {
		return g, err
	}
	g.Clone.recordGateMetrics(before, after)
	st, err := s.Status(ctx, primary)
	if err == nil && st.Gate != nil {
		g.Clone.Lease = ms(st.Gate.Promise)
	}
	return g, err
}

// SQL expressions for 1 MB rows. repetitiveContent is quick to generate; mixedContent compresses to half its size.
const (
	repetitiveContent = "repeat(md5(i::text), 31250)"
	mixedContent      = "(SELECT string_agg(md5((i * 31250 + j)::text), '') FROM generate_series(1, 31250) j)"
)

// fill writes gb gigabytes of uncompressed rows, in two sessions.
func (c *cluster) fill(ctx context.Context, host string, gb int, content string) error {
	start := time.Now()
	errs := make([]error, 2)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() { errs[i] = c.fillPart(ctx, host, i, gb*1000/len(errs), content) })
	}
	all.Wait()
	syscall.Sync() // keep pending writeback out of the measurement
	logf("the primary has %d GB after %s", gb, time.Since(start).Round(time.Second))
	return errors.Join(errs...)
}

func (c *cluster) fillPart(ctx context.Context, host string, part, mb int, content string) error {
	conn, err := c.session(ctx, host)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	table := fmt.Sprintf("large_%d", part)
	for _, q := range []string{
		"DROP TABLE IF EXISTS " + table,
		"CREATE TABLE " + table + " (content text)",
		"ALTER TABLE " + table + " ALTER content SET STORAGE EXTERNAL",
		fmt.Sprintf("INSERT INTO %s SELECT %s FROM generate_series(1, %d) i", table, content, mb),
	} {
		if _, err := conn.Exec(ctx, q); err != nil {
			return fmt.Errorf("fill the database: %w", err)
		}
	}
	return nil
}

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

// recordGateMetrics derives the lease renewal statistics from two scrapes.
func (c *Clone) recordGateMetrics(before, after map[string]float64) {
	const took, results = "pgha_gate_heartbeat_duration_seconds", "pgha_gate_heartbeats_total"
	delta := func(name string) int { return int(after[name] - before[name]) }
	c.Renewals = delta(took + "_count")
	c.Failed = delta(results+`{result="failed"}`) + delta(results+`{result="refused"}`)
	c.Fenced = delta("pgha_gate_fencings_total")
	slowest := math.Inf(1)
	for name := range after {
		_, bound, ok := strings.Cut(name, took+`_bucket{le="`)
		if !ok || delta(name) < c.Renewals {
			continue
		}
		if le, err := strconv.ParseFloat(strings.TrimSuffix(bound, `"}`), 64); err == nil {
			slowest = min(slowest, le)
		}
	}
	if !math.IsInf(slowest, 1) {
		c.Slowest = Millis(1000 * slowest)
	}
}

// metrics scrapes a node's metrics, keyed by name and labels.
func (s *pghaSystem) metrics(ctx context.Context, host string) (map[string]float64, error) {
	token, err := s.Pgha(ctx, host, "scrape-token")
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+s.Addr(host)+":8432/metrics", http.NoBody)
	if err != nil {
		return nil, fmt.Errorf("ask for metrics: %w", err)
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(token))
	client := http.Client{Transport: &http.Transport{
		DialContext: s.Lab.Dial, TLSClientConfig: &tls.Config{RootCAs: s.pool, MinVersion: tls.VersionTLS12}, DisableKeepAlives: true,
	}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("ask for metrics: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("ask for metrics: %s", resp.Status)
	}
	values := map[string]float64{}
	scan := bufio.NewScanner(resp.Body)
	for scan.Scan() {
		line := scan.Text()
		i := strings.LastIndexByte(line, ' ')
		if i < 0 || line[0] == '#' {
			continue
		}
		values[line[:i]], err = strconv.ParseFloat(line[i+1:], 64)
		if err != nil {
			return nil, fmt.Errorf("read metrics: %w", err)
		}
	}
	if err := scan.Err(); err != nil {
		return nil, fmt.Errorf("read metrics: %w", err)
	}
	return values, nil
}
