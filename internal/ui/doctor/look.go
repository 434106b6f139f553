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

// Inside is what only the daemon knows of its node; *node.Node has it.
type Inside interface {
	Vitals(ctx context.Context) api.Vitals
	FirewallState(ctx context.Context) api.FirewallState
	SettingsState(ctx context.Context) api.SettingsState
	StoreLook(ctx context.Context) api.StoreLook
}

// subject is the node that is looked at.
type subject struct {
	paths   config.Paths
	state   config.State
	cfg     config.File // as it is on disk; the defaults where it cannot be read
	cfgErr  error
	members []cluster.Member
	in      Inside // nil: the daemon does not run
	log     *slog.Logger
}

var errDown = errors.New("pgha does not run here")

// put stores what a source has found. It is called by the collector alone, so that
// a source that is late changes nothing.
type put func(*Facts)

type source struct {
	name  string
	data  bool // of data nodes alone
	limit time.Duration
	read  func(context.Context, *subject) (put, error)
}

var sources = []source{
	{srcPgha, false, 4 * time.Second, readVitals},
	{srcFirewall, false, 4 * time.Second, readFirewall},
	{srcSettings, true, 6 * time.Second, readSettings},
	{srcWAL, false, 4 * time.Second, readWAL},
	{srcDisks, false, 2 * time.Second, readDisks},
	{srcMemory, false, 2 * time.Second, readMemory},
	{srcKernel, false, 2 * time.Second, readKernel},
	{srcClock, false, 2 * time.Second, readClock},
	{srcNetwork, false, 5 * time.Second, readNetwork},
	{srcUnit, false, 4 * time.Second, readUnit},
	{srcPrograms, true, 4 * time.Second, readPrograms},
	{srcApt, false, 4 * time.Second, readApt},
	{srcHarden, false, 4 * time.Second, readHarden},
	{srcFiles, false, 4 * time.Second, readFiles},
	{srcPostgres, true, 4 * time.Second, readPostgres},
	{srcProxy, true, 2 * time.Second, readProxy},
	{srcStore, true, 7 * time.Second, readStore},
	{srcCerts, false, 2 * time.Second, readCertificates},
}

// Look looks at this host's node. in is nil while the daemon is down; what only it
// knows is then unread. It fails on a host that is no node.
func Look(ctx context.Context, p config.Paths, in Inside) (*Facts, error) {
	s, err := newSubject(p, in)
	if err != nil {
		return nil, err
	}
	return look(ctx, s, sources), nil
}

func newSubject(p config.Paths, in Inside) (*subject, error) {
	s := &subject{paths: p, in: in, log: slog.New(slog.DiscardHandler)}
	var err error
	if s.state, err = config.LoadState(p); err != nil {
		return nil, err
	}
	if s.cfg, s.cfgErr = config.Load(p.Config()); s.cfgErr != nil {
		s.cfg = config.Default()
	}
	if s.members, err = config.LastMembers(p); err != nil {
		return nil, err
	}
	return s, nil
}

type result struct {
	name string
	put  put
	err  error
}

// look reads all sources at once.
func look(ctx context.Context, s *subject, sources []source) *Facts {
	f := &Facts{Node: s.state.Node, Role: s.state.Role, At: time.Now(), Unread: map[string]string{}}
	answers := make(chan result, len(sources)) // who is late blocks nobody
	asked := 0
	for _, src := range sources {
		if src.data && s.state.Role != cluster.RoleData {
			continue
		}
		asked++
		go func() { answers <- within(ctx, s, src) }()
	}
	for range asked {
		r := <-answers
		if r.err != nil {
			f.Unread[r.name] = reason(r.err)
			continue
		}
		r.put(f)
	}
	_, unread := f.Unread[srcPgha]
	f.Files.ConfigChanged = !unread && s.cfgErr == nil && !reflect.DeepEqual(s.cfg, f.Pgha.Config)
	return f
}

// tooLate is the reason of a source that took too long.
const tooLate = "no answer in time"

// reason says in one line why a source cannot be read.
func reason(err error) string {
	var slow interface{ Timeout() bool }
	if errors.Is(err, context.DeadlineExceeded) || errors.As(err, &slow) && slow.Timeout() {
		return tooLate
	}
	return strings.Join(strings.Fields(err.Error()), " ")
}

// within reads one source, and goes on without it when it takes too long: not all
// that a source does can be interrupted, as a read from a disk that hangs.
func within(ctx context.Context, s *subject, src source) result {
	ctx, cancel := context.WithTimeout(ctx, src.limit)
	defer cancel()
	done := make(chan result, 1)
	go func() {
		p, err := src.read(ctx, s)
		done <- result{src.name, p, err}
	}()
	select {
	case r := <-done:
		return r
	case <-ctx.Done():
		select {
		case r := <-done: // it has noticed itself, and may say more
			return r
		case <-time.After(100 * time.Millisecond):
		}
		return result{name: src.name, err: ctx.Err()}
	}
}

func readVitals(ctx context.Context, s *subject) (put, error) {
	if s.in == nil {
		return nil, errDown
	}
	v := s.in.Vitals(ctx)
	return func(f *Facts) { f.Pgha = v }, nil
}

func readFirewall(ctx context.Context, s *subject) (put, error) {
	if s.in == nil {
		return nil, errDown
	}
	st := s.in.FirewallState(ctx)
	st.Ruleset, st.Counters, st.Rules = "", nil, nil // nobody judges them
	return func(f *Facts) { f.Firewall = st }, nil
}

func readSettings(ctx context.Context, s *subject) (put, error) {
	if s.in == nil {
		return nil, errDown
	}
	st := s.in.SettingsState(ctx)
	if len(st.Settings) == 0 && len(st.Problems) > 0 {
		return nil, errors.New(st.Problems[len(st.Problems)-1])
	}
	out := Settings{Problems: st.Problems, HBALoaded: st.HBALoaded, HBAErrors: st.HBAErrors, Memory: st.Memory}
	for _, p := range st.Settings {
		if p.Pending {
			out.Pending = append(out.Pending, p.Name)
		}
	}
	for _, p := range st.Foreign {
		if p.Where == api.WhereInitdb {
			continue // every database has some
		}
		out.Foreign = append(out.Foreign, fmt.Sprintf("%s=%s (%s)", p.Name, p.Value, p.Where))
	}
	return func(f *Facts) { f.Settings = out }, nil
}

func readStore(ctx context.Context, s *subject) (put, error) {
	if s.in == nil {
		return nil, errDown
	}
	l := s.in.StoreLook(ctx)
	return func(f *Facts) { f.Store = l }, nil
}

func readCertificates(_ context.Context, s *subject) (put, error) {
	certs, trusted, err := api.CertificatesOf(s.paths, s.state.Role)
	if err != nil {
		return nil, err
	}
	return func(f *Facts) { f.Certs, f.Trusted = certs, trusted }, nil
}
