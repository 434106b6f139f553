package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
)

const (
	// maxJoinAttempts allows for membership changes between our query and etcd's.
	maxJoinAttempts = 5
	// leaderTransferTimeout bounds the leadership transfer before a stop. It was measured at 10 to 20 ms, plus up to one
	// heartbeat of polling.
	leaderTransferTimeout = 500 * time.Millisecond
	// drainTimeout is how long in-flight requests may run after raft, data and listeners are closed. No healthy request takes
	// that long by then.
	drainTimeout = 200 * time.Millisecond
	// stopTimeout bounds each step of a stop. No step should take that long.
	stopTimeout = 3 * time.Second
	// readyPollInterval can be short because WaitReady reads only memory.
	readyPollInterval = 20 * time.Millisecond
)

// Server is a running etcd member. Its methods are safe for concurrent use. After the member has stopped they fail with Err or ErrStopped.
type Server struct {
	cfg       Config
	log       *slog.Logger
	etcd      *embed.Etcd
	es        *etcdserver.EtcdServer
	client    *clientv3.Client
	hook      *fatalHook
	listeners *listeners
	// peerClient reuses connections across comparisons: a handshake takes ten times the bytes of a request.
	peerClient *http.Client

	stopping      *atomic.Bool
	stopOnce      sync.Once
	stopc         chan struct{}
	done          chan struct{}
	err           error // set before done is closed
	defragMu      sync.Mutex
	defragRunning atomic.Bool
	lastSizes     atomic.Pointer[dbSizes]
	maintenanceMu sync.Mutex
	stillFullAt   time.Time // when Relieve last failed to free enough space
}

// Start starts the member and returns once its listeners are up; see WaitReady for readiness. ctx bounds only the start.
//
// If cfg.DataDir has data, the member resumes from it and InitialCluster is ignored. Otherwise it bootstraps a new cluster or
// joins InitialCluster, which must list it as a learner (AddLearner).
//
// It fails with ErrConfig, ErrCorrupt, ErrDiskFull, ErrInUse, ErrPortInUse, ErrAddress, ErrOtherCluster, ErrNeedsRejoin,
// ErrNotMember, ErrNoPeer or ErrRemoved. ErrNoPeer, ErrDiskFull and ErrNotMember are worth retrying.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	setSegmentSize(cfg.WALSegmentBytes)
	for attempt := 1; ; attempt++ {
		p, err := preflight(ctx, cfg)
		if err != nil {
			return nil, err
		}
		s, err := start(ctx, cfg, p)
		if errors.Is(err, errMembershipChanged) && attempt < maxJoinAttempts && ctx.Err() == nil {
			cfg.Log.Debug("membership changed while joining; retrying", "error", err)
			continue
		}
		return s, err
	}
}

func start(ctx context.Context, cfg Config, p startPlan) (*Server, error) {
	cfg.QuotaBytes = effectiveQuota(cfg)
	s := &Server{
		cfg: cfg, log: cfg.Log,
		hook: newFatalHook(cfg), stopping: new(atomic.Bool),
		stopc: make(chan struct{}), done: make(chan struct{}),
	}
	if p.memberID != "" {
		s.hook.memberID.Store(&p.memberID)
	}
	ec, err := cfg.embedConfig(p.state, p.cluster)
	if err != nil {
		return nil, err
	}
	s.peerClient, err = cfg.peerClient()
	if err != nil {
		return nil, err
	}
	s.listeners, err = listen(cfg)
	if err != nil {
		return nil, startError(cfg, err)
	}
	ec.ZapLoggerBuilder = embed.NewZapLoggerBuilder(newZap(s.log.Handler(), s.stopping, s.hook))

	// StartEtcd takes no context and never returns after a fatal error.
	type result struct {
		etcd *embed.Etcd
		err  error
	}
	started := make(chan result, 1)
	go func() {
		e, err := startEtcd(ec)
		started <- result{e, err}
	}()
	select {
	case r := <-started:
		if r.err != nil {
			s.listeners.close()
			return nil, startError(cfg, r.err)
		}
		s.etcd = r.etcd
	case <-s.hook.ch:
		s.listeners.close()
		return nil, fmt.Errorf("start etcd: %w", s.hook.err)
	}
	s.es = s.etcd.Server
	id := memberIDString(uint64(s.es.MemberID()))
	s.hook.memberID.Store(&id)
	s.client = newClient(s.es)
	err = s.listeners.serve(s.es)
	go s.watch()
	go s.tunePeerSocketsLoop()
	if err = errors.Join(err, ctx.Err()); err != nil {
		s.Stop()
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	s.log.Info("etcd started", "member", id, "data", p.memberID != "", "peer_url", cfg.PeerURL, "client_url", cfg.ClientURL)
	return s, nil
}

// startEtcd turns a panic on this goroutine, where etcd reads its data, into an
// error.
func startEtcd(ec *embed.Config) (e *embed.Etcd, err error) {
	defer func() {
		if r := recover(); r != nil {
			e, err = nil, fmt.Errorf("%w: panic while starting: %v", ErrInternal, r)
		}
	}()
	return embed.StartEtcd(ec)
}

var errMembershipChanged = errors.New("etcd membership changed")

// startError names the cause of a failed StartEtcd. Several of its errors have
// no type, only a text.
func startError(cfg Config, err error) error {
	has := func(part string) bool { return strings.Contains(err.Error(), part) }
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w: %w; find the other process with 'ss -ltnp' and stop it, or change the port", ErrPortInUse, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%w: %w; assign that address to this host again (ip addr shows its current addresses); "+
			"if all hosts have new ones: pgha help all-hosts-have-new-addresses", ErrAddress, err)
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w; free up disk space and restart", ErrDiskFull, err)
	case has("already been bootstrapped"):
		return fmt.Errorf("%w: %w, but %s is empty; %s", ErrNeedsRejoin, err, cfg.DataDir, adviceRejoin)
	case has("does not match with snapshot"), has("of the backend is missing"):
		return fmt.Errorf("%w: %w; %s", ErrCorrupt, err, adviceRejoin)
	case has("error validating peerURLs"), has("member count is unequal"):
		return fmt.Errorf("%w: %w", errMembershipChanged, err)
	case has("cannot fetch cluster info"):
		return fmt.Errorf("%w: %w", ErrNoPeer, err)
	default:
		return fmt.Errorf("start etcd: %w", err)
	}
}

// watch waits for the member to stop or fail, then cleans up.
func (s *Server) watch() {
	defer close(s.done)
	defer s.peerClient.CloseIdleConnections()
	stopped := s.es.StopNotify()
	changed := s.es.LeaderChangedNotify()
	for {
		select {
		case <-s.stopc:
			s.shutdown()
			return
		case <-s.hook.ch:
			s.err = s.hook.err
			s.abandon()
			return
		case <-stopped:
			// etcd stops on its own only after a removal, which it learns from the log or from a peer's rejection.
			s.err = s.recordRemoval()
			s.shutdown()
			return
		case err := <-s.listeners.errc:
			s.err = fmt.Errorf("%w: serve clients or peers: %w", ErrInternal, err)
			s.shutdown()
			return
		case <-changed:
			changed = s.es.LeaderChangedNotify()
			s.log.Info("etcd leader changed", "leader", memberIDString(uint64(s.es.Leader())), "self", s.es.Leader() == s.es.MemberID())
		}
	}
}

// recordRemoval makes the next Start reject this data, even if the member was offline and its own log lacks the removal.
func (s *Server) recordRemoval() error {
	id := memberIDString(uint64(s.es.MemberID()))
	err := removedError(id)
	if werr := writeFatalRecord(s.cfg.FatalFile, id, err); werr != nil {
		s.log.Error("cannot record that this member was removed", "error", werr)
	}
	return err
}

// shutdown stops a member that is still responsive. The order matters: Close alone waits 7 s for a client's open watch, and
// forever if the cluster has no leader.
func (s *Server) shutdown() {
	s.stopping.Store(true)
	s.listeners.close()
	clientClosed := runWithTimeout(stopTimeout, func() {
		if err := s.client.Close(); err != nil && !errors.Is(err, context.Canceled) {
			s.log.Debug("close in-process client", "error", err)
		}
	})
	go s.es.Stop() // transfers leadership, then stops
	select {
	case <-s.es.StopNotify():
	case <-time.After(leaderTransferTimeout):
		if !runWithTimeout(stopTimeout, s.es.HardStop) || !clientClosed {
			s.log.Warn("etcd did not stop in time; abandoning it", "client_closed", clientClosed)
		}
	}
	drainCtx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	s.listeners.shutdown(drainCtx)
	runWithTimeout(drainTimeout, s.etcd.Close)
}

// runWithTimeout reports whether f returned in time. If not, f keeps running in the background.
func runWithTimeout(timeout time.Duration, f func()) bool {
	done := make(chan struct{})
	go func() { defer close(done); f() }()
	select {
	case <-done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// abandon frees the ports of a failed member without waiting for its goroutines, which are blocked forever.
func (s *Server) abandon() {
	s.stopping.Store(true)
	s.listeners.close()
}

// Stop stops the member and waits until its data and ports are released. A leader first transfers leadership. It normally takes
// well under a second and at most a few, even without quorum or with open client streams. Err stays nil. Stop is idempotent.
func (s *Server) Stop() {
	s.stopOnce.Do(func() { close(s.stopc) })
	<-s.done
}

// Done returns a channel that is closed when the member has stopped.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err returns why the member stopped on its own: ErrRemoved or, after a fatal error, ErrDiskFull, ErrCorrupt, ErrIO,
// ErrNeedsRejoin or ErrInternal. It is nil while the member runs and after Stop.
func (s *Server) Err() error {
	select {
	case <-s.done:
		return s.err
	default:
		return nil
	}
}

// checkRunning returns an error if the member has stopped or failed.
func (s *Server) checkRunning() error {
	select {
	case <-s.done:
		if s.err != nil {
			return s.err
		}
		return ErrStopped
	case <-s.hook.ch:
		return s.hook.err
	default:
		return nil
	}
}

// whileRunning calls read and keeps etcd from closing the database meanwhile, which would crash the process. A removed member
// closes its database on its own.
func whileRunning[T any](s *Server, read func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 1)
	s.es.GoAttach(func() { // etcd waits for attached goroutines and starts none while stopping
		value, err := read()
		results <- result{value, err}
	})
	select {
	case a := <-results:
		return a.value, a.err
	case <-s.done:
	}
	select {
	case a := <-results:
		return a.value, a.err
	default:
		var zero T
		return zero, s.checkRunning()
	}
}

// Client returns the in-process client, which needs no socket, certificate or client listener. All calls work on a learner too;
// linearizable reads and writes go through the leader. The Server closes it; callers must not.
func (s *Server) Client() *clientv3.Client { return s.client }

// LeaderChanged returns a channel that is closed when a member becomes leader.
// Losing a leader does not close it (see Status.HasLeader). Take a new channel
// for each change; changes in between can be missed.
func (s *Server) LeaderChanged() <-chan struct{} { return s.es.LeaderChangedNotify() }

// WaitReady waits until the member knows a leader, the cluster version is decided (Patroni crashes otherwise) and the client
// port, if any, is serving. If ctx is done first, the error names the unmet condition. If the member stops, the error is Err or
// ErrStopped.
func (s *Server) WaitReady(ctx context.Context) error {
	tick := time.NewTicker(readyPollInterval)
	defer tick.Stop()
	for {
		reason := s.notReadyReason()
		if reason == "" {
			return nil
		}
		select {
		case <-tick.C:
		case <-s.done:
			return fmt.Errorf("wait for etcd: %w", s.checkRunning())
		case <-ctx.Done():
			return fmt.Errorf("wait for etcd: %s: %w", reason, ctx.Err())
		}
	}
}

func (s *Server) notReadyReason() string {
	if err := s.checkRunning(); err != nil {
		return "etcd has stopped"
	}
	if s.es.Leader() == 0 {
		return fmt.Sprintf("no leader yet: a quorum of the %d voters must be running and connected",
			len(voters(s.members())))
	}
	if s.es.ClusterVersion() == nil {
		return "the cluster version is not decided yet"
	}
	if s.cfg.ClientURL != "" {
		select {
		case <-s.es.ReadyNotify():
		default:
			return "the client port is not ready: this member has not registered with the etcd leader yet"
		}
	}
	return ""
}
