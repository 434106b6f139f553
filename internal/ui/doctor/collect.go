package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// DaemonState provides the facts that only the running daemon has.
type DaemonState interface {
	Vitals(ctx context.Context) api.Vitals
	FirewallState(ctx context.Context) api.FirewallState
	SettingsState(ctx context.Context) api.SettingsState
	InspectRepository(ctx context.Context) api.StoreLook
}

// localNode is the node whose facts are collected.
type localNode struct {
	paths   config.Paths
	state   config.State
	cfg     config.File // from disk; the defaults if unreadable
	cfgErr  error
	members []cluster.Member
	daemon  DaemonState // nil if the daemon is down
	log     *slog.Logger
}

var errDaemonDown = errors.New("pgha is not running on this host")

// applyFunc stores a source's result. Only the collector calls it, so a source that timed out cannot change the facts.
type applyFunc func(*Facts)

type source struct {
	name     string
	dataOnly bool
	timeout  time.Duration
	read     func(context.Context, *localNode) (applyFunc, error)
}

var sources = []source{
	{srcPgha, false, 4 * time.Second, readVitals},
	{srcFirewall, false, 4 * time.Second, readFirewall},
	{srcSettings, true, 6 * time.Second, readSettings},
	{srcWAL, false, 4 * time.Second, readDiskLatency},
	{srcDisks, false, 2 * time.Second, readDisks},
	{srcDevices, false, 2 * time.Second, readTemporaryDirs},
	{srcMemory, false, 2 * time.Second, readMemory},
	{srcKernel, false, 2 * time.Second, readKernel},
	{srcClock, false, 2 * time.Second, readClock},
	{srcNetwork, false, 5 * time.Second, readNetwork},
	{srcUnit, false, 4 * time.Second, readUnit},
	{srcPrograms, true, 4 * time.Second, readPrograms},
	{srcApt, false, 4 * time.Second, readApt},
	{srcUpdates, false, 7 * time.Second, readUpdates},
	{srcHarden, false, 4 * time.Second, readHarden},
	{srcFiles, false, 4 * time.Second, readFiles},
	{srcPostgres, true, 4 * time.Second, readPostgres},
	{srcAdvice, true, 7 * time.Second, readAdvice},
	{srcProxy, true, 2 * time.Second, readProxy},
	{srcRepository, true, 7 * time.Second, readRepository},
	{srcCerts, false, 2 * time.Second, readCertificates},
}

// Collect gathers the facts of the local node. If daemon is nil, the sources that need it are marked unread. It fails on a host
// that is not a node.
func Collect(ctx context.Context, p config.Paths, daemon DaemonState) (*Facts, error) {
	s, err := loadLocalNode(p, daemon)
	if err != nil {
		return nil, err
	}
	return collectSources(ctx, s, sources), nil
}

func loadLocalNode(p config.Paths, daemon DaemonState) (*localNode, error) {
	s := &localNode{paths: p, daemon: daemon, log: slog.New(slog.DiscardHandler)}
	var err error
	s.state, err = config.LoadState(p)
	if err != nil {
		return nil, err
	}
	s.cfg, s.cfgErr = config.Load(p.Config())
	if s.cfgErr != nil {
		s.cfg = config.Default()
	}
	s.members, err = config.CachedMembers(p)
	if err != nil {
		return nil, err
	}
	return s, nil
}

type sourceResult struct {
	name  string
	apply applyFunc
	err   error
}

// collectSources reads all sources concurrently.
func collectSources(ctx context.Context, s *localNode, sources []source) *Facts {
	f := &Facts{Node: s.state.Node, Role: s.state.Role, At: time.Now(), Unread: map[string]string{}}
	results := make(chan sourceResult, len(sources)) // buffered so that senders never block
	started := 0
	for _, src := range sources {
		if src.dataOnly && s.state.Role != cluster.RoleData {
			continue
		}
		started++
		go func() { results <- readWithTimeout(ctx, s, src) }()
	}
	for range started {
		r := <-results
		if r.err != nil {
			f.Unread[r.name] = unreadReason(r.err)
			continue
		}
		r.apply(f)
	}
	_, unread := f.Unread[srcPgha]
	f.Files.ConfigChanged = !unread && s.cfgErr == nil && !reflect.DeepEqual(s.cfg, f.Pgha.Config)
	return f
}

const timeoutReason = "no answer in time"

// unreadReason formats a source's error as one line.
func unreadReason(err error) string {
	var timeoutErr interface{ Timeout() bool }
	if errors.Is(err, context.DeadlineExceeded) || errors.As(err, &timeoutErr) && timeoutErr.Timeout() {
		return timeoutReason
	}
	return strings.Join(strings.Fields(err.Error()), " ")
}

// readWithTimeout reads one source and abandons it after its timeout, because some calls, such as a read from a hung disk, cannot
// be canceled.
func readWithTimeout(ctx context.Context, s *localNode, src source) sourceResult {
	ctx, cancel := context.WithTimeout(ctx, src.timeout)
	defer cancel()
	done := make(chan sourceResult, 1)
	go func() {
		p, err := src.read(ctx, s)
		done <- sourceResult{src.name, p, err}
	}()
	select {
	case r := <-done:
		return r
	case <-ctx.Done():
		select {
		case r := <-done: // the source's own error may be more specific
			return r
		case <-time.After(100 * time.Millisecond):
		}
		return sourceResult{name: src.name, err: ctx.Err()}
	}
}

func readVitals(ctx context.Context, s *localNode) (applyFunc, error) {
	if s.daemon == nil {
		return nil, errDaemonDown
	}
	v := s.daemon.Vitals(ctx)
	return func(f *Facts) { f.Pgha = v }, nil
}

func readFirewall(ctx context.Context, s *localNode) (applyFunc, error) {
	if s.daemon == nil {
		return nil, errDaemonDown
	}
	st := s.daemon.FirewallState(ctx)
	st.Ruleset, st.Counters, st.Rules = "", nil, nil // no check uses these
	return func(f *Facts) { f.Firewall = st }, nil
}

func readSettings(ctx context.Context, s *localNode) (applyFunc, error) {
	if s.daemon == nil {
		return nil, errDaemonDown
	}
	st := s.daemon.SettingsState(ctx)
	if len(st.Settings) == 0 && len(st.Problems) > 0 {
		return nil, errors.New(st.Problems[len(st.Problems)-1])
	}
	out := Settings{Problems: st.Problems, HBALoaded: st.HBALoaded, HBAErrors: st.HBAErrors, Memory: st.Memory}
	for _, p := range st.Settings {
		if p.Pending {
			out.Pending = append(out.Pending, p.Name)
		}
		if p.Name == "lc_messages" {
			out.LogLanguage = p.Setting
		}
	}
	for _, p := range st.Foreign {
		if p.Where == api.WhereInitdb {
			continue // present in every installation
		}
		out.Foreign = append(out.Foreign, fmt.Sprintf("%s=%s (%s)", p.Name, p.Value, p.Where))
	}
	return func(f *Facts) { f.Settings = out }, nil
}

func readRepository(ctx context.Context, s *localNode) (applyFunc, error) {
	if s.daemon == nil {
		return nil, errDaemonDown
	}
	l := s.daemon.InspectRepository(ctx)
	return func(f *Facts) { f.Store = l }, nil
}

func readCertificates(_ context.Context, s *localNode) (applyFunc, error) {
	certs, trusted, err := api.CertificatesOf(s.paths, s.state.Role)
	if err != nil {
		return nil, err
	}
	return func(f *Facts) { f.Certs, f.Trusted = certs, trusted }, nil
}
