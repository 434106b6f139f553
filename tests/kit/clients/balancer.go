package clients

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/tests/kit/lab"
)

// The probe settings of docs/guides/load-balancer.md and contrib/azure. As in Azure, a probe times out when the next one is due.
const (
	probeInterval = 5 * time.Second
	probePort     = "8405"
)

// balancer is a pass-through load balancer like Azure's. It translates the destination of each new connection to a random node in its
// pool. Connection tracking keeps that choice, also after the node has failed, and the balancer never answers in a node's place.
type balancer struct {
	lab  *lab.Lab
	log  *slog.Logger
	stop func()

	mu     sync.Mutex
	pool   []string // the data nodes that pass the probe
	pinned string   // if set, this node gets all new connections
	err    error    // of the rule changes that followed a probe
}

func startBalancer(ctx context.Context, l *lab.Lab, log *slog.Logger) (*balancer, error) {
	b := &balancer{lab: l, log: log}
	if err := b.apply(ctx); err != nil {
		return nil, err
	}
	probeCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var probes sync.WaitGroup
	for _, node := range dataNodes {
		probes.Go(func() { b.watch(probeCtx, node) })
	}
	b.stop = func() {
		cancel()
		probes.Wait()
	}
	return b, nil
}

// watch probes a node until ctx is done. With a threshold of 1, each probe decides.
func (b *balancer) watch(ctx context.Context, node string) {
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		status, err := b.probe(ctx, node)
		if ctx.Err() == nil {
			b.setInPool(context.WithoutCancel(ctx), node, err == nil && status == http.StatusOK)
		}
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
}

func (b *balancer) probe(ctx context.Context, node string) (status int, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(node, probePort)+"/lb", nil)
	if err != nil {
		return 0, err
	}
	client := http.Client{Timeout: probeInterval, Transport: &http.Transport{DialContext: b.lab.Dial, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	return response.StatusCode, nil
}

func (b *balancer) setInPool(ctx context.Context, node string, inPool bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if slices.Contains(b.pool, node) == inPool {
		return
	}
	b.pool = slices.DeleteFunc(b.pool, func(n string) bool { return n == node })
	if inPool {
		b.pool = append(b.pool, node)
	}
	b.log.Info("the load balancer's pool changed", "pool", b.pool)
	b.err = errors.Join(b.err, b.apply(ctx))
}

// pin sends all new connections to one node, or to the pool again if node is empty.
func (b *balancer) pin(ctx context.Context, node string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pinned = node
	return b.apply(ctx)
}

// checkPool fails unless the pool has all data nodes and the rules have followed each probe.
func (b *balancer) checkPool() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.pool) < len(dataNodes) {
		return fmt.Errorf("the load balancer's pool is %v", b.pool)
	}
	return b.err
}

func (b *balancer) apply(ctx context.Context) error {
	nodes := b.pool
	switch {
	case b.pinned != "":
		nodes = []string{b.pinned}
	case len(nodes) == 0: // Azure's AllProbedUp
		nodes = dataNodes
	}
	var targets []string
	for i, node := range nodes {
		targets = append(targets, fmt.Sprintf("%d : %s", i, b.lab.Host(node).Addr()))
	}
	const chain = "chain output { type nat hook output priority -100; ip daddr %s dnat to numgen random mod %d map { %s }; }"
	return replaceTable(ctx, b.lab, "balancer", fmt.Sprintf(chain, balancerAddr, len(targets), strings.Join(targets, ", ")))
}

// replaceTable replaces the chains of an nftables table in the clients' network, in one transaction.
func replaceTable(ctx context.Context, l *lab.Lab, name, chains string) error {
	cmd := l.Command(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf("table ip %[1]s\ndelete table ip %[1]s\ntable ip %[1]s {\n%[2]s\n}\n", name, chains))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("replace the nftables table %s: %w: %s", name, err, out)
	}
	return nil
}
