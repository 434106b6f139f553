package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// restartDelay matches pgha's systemd unit.
const restartDelay = time.Second

// pghaSystem is pgha with default settings, except for initArgs.
type pghaSystem struct {
	*testbed.Bed
	bin       string
	hostNames []string // all but the witness run PostgreSQL
	pool      *x509.CertPool
	costs     []Cost

	options  lab.HostOptions
	initArgs []string

	reportedPause time.Duration // by the last switchover
}

func newPgha(ctx context.Context, dir, bin string, hostNames []string, options ...func(*lab.Options)) (*pghaSystem, error) {
	bed, err := testbed.New(ctx, dir, bin, options...)
	if err != nil {
		return nil, err
	}
	s := &pghaSystem{Bed: bed, bin: bin, hostNames: hostNames}
	if profile := os.Getenv("PROFILE"); profile != "" {
		s.initArgs = []string{"--profile", profile}
	}
	return s, nil
}

func (s *pghaSystem) close() error       { return s.Close() }
func (s *pghaSystem) hosts() *lab.Lab    { return s.Lab }
func (s *pghaSystem) ca() *x509.CertPool { return s.pool }

func (s *pghaSystem) setupCosts() []Cost { return s.costs }

func (s *pghaSystem) up(ctx context.Context) (err error) {
	program, err := os.Stat(s.bin)
	if err != nil {
		return fmt.Errorf("look at program: %w", err)
	}
	for _, h := range s.hostNames {
		if err := addHost(ctx, s.Lab, h, s.options); err != nil {
			return err
		}
	}
	start := time.Now()
	if _, err := s.Init(ctx, s.hostNames[0], s.initArgs...); err != nil {
		return err
	}
	writable := time.Now()
	for _, h := range s.hostNames[1:] {
		if err := s.join(ctx, s.hostNames[0], h); err != nil {
			return err
		}
	}
	if len(s.hostNames) >= len(allHosts) { // smaller clusters are never healthy
		if _, err := s.WaitHealthy(ctx, s.hostNames[0]); err != nil {
			return err
		}
	}
	s.costs = []Cost{
		{Metric: costBinary, Value: float64(program.Size()) / mega},
		{Metric: costInit, Value: writable.Sub(start).Seconds()}, {Metric: costJoin, Value: time.Since(writable).Seconds()},
	}
	if err := s.CreateApp(ctx, "n1"); err != nil {
		return err
	}
	s.pool, err = s.CA("n1")
	return err
}

// rejoin boots a host that is off, erases its node, and adds it to member's cluster.
func (s *pghaSystem) rejoin(ctx context.Context, member, host string) error {
	if err := s.Host(host).PowerOn(ctx); err != nil {
		return err
	}
	if _, err := s.Pgha(ctx, host, "reset", "--yes", "--force"); err != nil {
		return err
	}
	return s.join(ctx, member, host)
}

// join adds host to member's cluster.
func (s *pghaSystem) join(ctx context.Context, member, host string) error {
	var role []string
	if host == witness {
		role = []string{"--witness"}
	}
	out, err := s.Pgha(ctx, member, append([]string{"token", "create", "--json"}, role...)...)
	if err != nil {
		return err
	}
	var token api.TokenAnswer
	if err := json.Unmarshal([]byte(out), &token); err != nil {
		return fmt.Errorf("read token: %w", err)
	}
	_, err = s.Join(ctx, host, token.Token, role...)
	return err
}

func (s *pghaSystem) checkHealth(ctx context.Context) (primary string, err error) {
	for _, h := range s.hostNames {
		st, err := s.Status(ctx, h)
		switch {
		case err != nil:
			return "", err
		case st.Health != api.Healthy:
			return "", fmt.Errorf("%s says %s: %s %v", h, st.Health, st.Verdict, st.ToDo)
		case primary != "" && st.Leader != primary:
			return "", fmt.Errorf("%s says that the primary is %s, not %s", h, st.Leader, primary)
		}
		primary = st.Leader
	}
	return primary, nil
}

// switchover lets pgha choose the replica that has all commits.
func (s *pghaSystem) switchover(ctx context.Context, from string) error {
	out, err := s.Host(from).Command(ctx, s.bin, "switchover").CombinedOutput()
	m := pauseReport.FindSubmatch(out)
	if err != nil || m == nil {
		return errors.Join(fmt.Errorf("pgha switchover printed: %s", out), err)
	}
	s.reportedPause, err = time.ParseDuration(string(m[1]))
	return err
}

var pauseReport = regexp.MustCompile(`paused for about ([0-9.ms]+)`)

// setInstantProfile switches to or from the instant profile and waits until the gate applies it.
func (s *pghaSystem) setInstantProfile(ctx context.Context, primary string, instant bool) error {
	profile := cmp.Or(os.Getenv("PROFILE"), "fast")
	if instant {
		profile = "instant"
	}
	if err := s.setConfig(ctx, primary, "profile="+profile); err != nil {
		return err
	}
	return testbed.Until(ctx, "the profile "+profile, func() error {
		st, err := s.Status(ctx, primary)
		if err == nil && (st.Gate == nil || (st.Gate.Contact > 0) != (profile == "instant")) {
			err = fmt.Errorf("the gate is %+v", st.Gate)
		}
		return err
	})
}

func (s *pghaSystem) setConfig(ctx context.Context, host string, args ...string) error {
	_, err := s.Pgha(ctx, host, append([]string{"config", "set", "--yes"}, args...)...)
	return err
}

const pghaSocketDir = "/run/pgha/postgres"

func (s *pghaSystem) psql(ctx context.Context, host string, statements ...string) (string, error) {
	return runPsql(ctx, s.Host(host), pghaSocketDir, statements)
}

func (s *pghaSystem) setParameters(ctx context.Context, primary string, parameters map[string]string) error {
	args := []string{"--restart"}
	for name, value := range parameters {
		args = append(args, "postgresql."+name+"="+value)
	}
	return s.setConfig(ctx, primary, args...)
}

func (s *pghaSystem) enableBackups(ctx context.Context, primary, dir string) error {
	_, err := s.Pgha(ctx, primary, "backup", "on", "--yes", "file://"+dir)
	return err
}

func (s *pghaSystem) boot(ctx context.Context, host string) error { return s.Run(ctx, host) }

func (s *pghaSystem) killEtcd(ctx context.Context, host string) error {
	if err := s.Kill(host); err != nil {
		return err
	}
	if err := sleep(ctx, restartDelay); err != nil {
		return err
	}
	return s.Run(ctx, host)
}

// moveEtcdLeader only waits, because pgha itself keeps etcd's leader on the witness.
func (s *pghaSystem) moveEtcdLeader(ctx context.Context, host string) error {
	_, err := s.WaitStatus(ctx, host, "etcd's leader to be on "+host, func(st api.Status) bool {
		return slices.ContainsFunc(st.Members, func(m api.MemberStatus) bool { return m.Name == host && m.EtcdLeader })
	})
	return err
}

func (s *pghaSystem) phases(ctx context.Context, primary string) (*Phases, error) {
	st, err := s.Status(ctx, primary)
	if err != nil || st.Gate == nil || len(st.Gate.Failovers) == 0 {
		return nil, err
	}
	f := st.Gate.Failovers[0]
	return &Phases{
		At: f.At, Detect: ms(f.Detect), Fence: ms(f.Fence), Admit: ms(f.Admit), Promote: ms(f.Promote), Route: ms(f.Route),
	}, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// restart re-executes the daemon in place, as after an upgrade.
func (s *pghaSystem) restart(ctx context.Context, host string) error {
	_, err := s.Pgha(ctx, host, "upgrade", "--restart")
	return err
}

// runJSON runs a pgha command on a host and decodes its output.
func (s *pghaSystem) runJSON(ctx context.Context, host string, v any, args ...string) error {
	out, err := s.Pgha(ctx, host, args...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(out), v); err != nil {
		return fmt.Errorf("read what pgha %s answers: %w", strings.Join(args, " "), err)
	}
	return nil
}
