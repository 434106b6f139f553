package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/tests/kit/testbed"
)

// A virtual machine's speed varies by 20 % from one second to the next, and pgbench cannot run for less than a second. So each
// server has a pgbench that stays connected, and signals let one of them run at a time.
const (
	sliceTime                    = 50 * time.Millisecond
	warmUpSlices, measuredSlices = 12, 32
)

type endpoint struct {
	host string
	port int
	// socketDir, if set, replaces the network with the host's Unix socket.
	socketDir string
	env       []string // overrides the variables of libpq
}

// sliceTotals are the sums over one client's measured slices.
type sliceTotals struct {
	transactions int
	elapsed      time.Duration
	// cpu includes the client's, because the kernel charges a server's incoming packets to their sender.
	cpu time.Duration
}

func (t sliceTotals) rate() float64 { return float64(t.transactions) / t.elapsed.Seconds() }

func (t sliceTotals) cpuMicros() float64 {
	return float64(t.cpu.Microseconds()) / float64(t.transactions)
}

// slicedClient is a pgbench that is stopped between its slices.
type slicedClient struct {
	cmd    *exec.Cmd
	output bytes.Buffer
	logDir string
	totals sliceTotals
}

// alternate runs a load on the servers in turns, and returns the totals of each.
func (c *cluster) alternate(ctx context.Context, load pathLoad, servers ...endpoint) (totals []sliceTotals, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	var clients []*slicedClient
	for _, server := range servers {
		client, err := c.startSlicedClient(ctx, load, server)
		if err != nil {
			return nil, err
		}
		clients = append(clients, client)
	}
	if err := takeTurns(ctx, clients, warmUpSlices); err != nil {
		return nil, err
	}
	start := time.Now()
	if err := takeTurns(ctx, clients, measuredSlices); err != nil {
		return nil, err
	}
	end := time.Now()
	for _, client := range clients {
		if err := client.finish(start, end); err != nil {
			return nil, err
		}
		totals = append(totals, client.totals)
	}
	return totals, nil
}

// takeTurns begins new totals. The order is random, so that no periodic work always hits the same client.
func takeTurns(ctx context.Context, clients []*slicedClient, rounds int) error {
	for _, client := range clients {
		client.totals = sliceTotals{}
	}
	for range rounds {
		for _, i := range rand.Perm(len(clients)) {
			if err := clients[i].runSlice(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// startSlicedClient starts pgbench where the applications are, which is not a node.
func (c *cluster) startSlicedClient(ctx context.Context, load pathLoad, server endpoint) (*slicedClient, error) {
	installed, err := host.PostgresBinDirs()
	if err != nil || len(installed) == 0 {
		return nil, errors.Join(errNoPostgres, err)
	}
	dir, err := os.MkdirTemp(c.dir, "pgbench-")
	if err != nil {
		return nil, err
	}
	env := []string{"OPENSSL_CONF=" + os.DevNull, "PGSSLMODE=require", "PGHOST=" + c.hosts().Host(server.host).Addr().String(),
		"PGPORT=" + strconv.Itoa(server.port), "PGUSER=" + testbed.AppUser, "PGPASSWORD=" + testbed.AppPassword,
		"PGDATABASE=" + testbed.AppDatabase}
	pgbench := []string{filepath.Join(installed[0].BinDir, "pgbench"), "--no-vacuum", "--time=" + formatInt(waitTimeout.Seconds()),
		"--log", "--log-prefix=" + filepath.Join(dir, "log")}
	if server.socketDir != "" {
		if err := os.Chmod(dir, 0o777); err != nil { // postgres writes the log
			return nil, err
		}
		env = append(env, "PGHOST="+server.socketDir)
		// Neither program forks, so signals still reach pgbench.
		pgbench = append([]string{"nsenter", "--mount", "--target=" + strconv.Itoa(c.hosts().Host(server.host).PID()),
			"setpriv", "--reuid=postgres"}, pgbench...)
	}
	args := slices.Concat(env, server.env, pgbench, strings.Fields(load.pgbench))
	s := &slicedClient{logDir: dir, cmd: c.hosts().Command(ctx, "env", args...)}
	s.cmd.Stdin = strings.NewReader(load.script)
	s.cmd.Stdout, s.cmd.Stderr = &s.output, &s.output
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	return s, s.cmd.Process.Signal(syscall.SIGSTOP)
}

func (s *slicedClient) runSlice(ctx context.Context) error {
	before, err := readMachineCPU()
	if err != nil {
		return err
	}
	start := time.Now()
	if err := s.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	if err := sleep(ctx, sliceTime); err != nil {
		return err
	}
	s.totals.elapsed += time.Since(start)
	if err := s.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	after, err := readMachineCPU()
	s.totals.cpu += time.Duration((after.busy - before.busy) * float64(time.Second))
	return err
}

// finish ends pgbench and counts its transactions between start and end.
func (s *slicedClient) finish(start, end time.Time) error {
	for _, signal := range []os.Signal{syscall.SIGALRM, syscall.SIGCONT} { // the alarm tells pgbench that --time is over
		if err := s.cmd.Process.Signal(signal); err != nil {
			return err
		}
	}
	if err := s.cmd.Wait(); err != nil {
		return fmt.Errorf("pgbench: %w: %s", err, &s.output)
	}
	files, err := os.ReadDir(s.logDir) // one for each thread
	if err != nil {
		return err
	}
	for _, file := range files {
		log, err := os.ReadFile(filepath.Join(s.logDir, file.Name()))
		if err != nil {
			return err
		}
		n, err := countTransactions(string(log), start, end)
		if err != nil {
			return err
		}
		s.totals.transactions += n
	}
	if s.totals.transactions == 0 {
		return fmt.Errorf("pgbench completed no transaction in its slices: %s", &s.output)
	}
	return os.RemoveAll(s.logDir)
}

// countTransactions counts the transactions in a log of pgbench that ended between start and end.
func countTransactions(log string, start, end time.Time) (n int, err error) {
	for line := range strings.Lines(log) {
		var client, number, latency, script, seconds, micros int64
		if _, err := fmt.Sscan(line, &client, &number, &latency, &script, &seconds, &micros); err != nil {
			return 0, fmt.Errorf("read %q in the log of pgbench: %w", line, err)
		}
		if at := time.Unix(seconds, micros*1000); at.After(start) && at.Before(end) {
			n++
		}
	}
	return n, nil
}
