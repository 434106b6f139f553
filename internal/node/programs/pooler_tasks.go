package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/supervisor"
	"pgha/systemd"
)

const (
	// poolerUser is whom PgBouncer runs as.
	poolerUser = "pgha-pooler"
	// poolerAgain is the pause after an installation that has failed.
	poolerAgain = time.Minute
	// emptyFor bounds the wait for PgBouncer's idle connections to be closed, which it
	// does three times a second. Clients wait meanwhile, also for a node that is away.
	emptyFor = 700 * time.Millisecond
	// fillFor bounds telling it to keep them again.
	fillFor = 2 * time.Second
	// emptiedFor bounds for how long PgBouncer makes a connection for each
	// transaction, should nobody take over.
	emptiedFor = 30 * time.Second
)

// poolerInstalled returns PgBouncer's user; it fails where the package or the user
// is missing.
func poolerInstalled() (*supervisor.User, error) {
	if _, err := os.Stat(poolerBin); err != nil {
		return nil, fmt.Errorf("PgBouncer is not installed here yet: %w", err)
	}
	uid, gid, groups, err := host.LookupLocalUser(poolerUser)
	if err != nil {
		return nil, fmt.Errorf("PgBouncer is not prepared here yet: %w", err)
	}
	return &supervisor.User{UID: uid, GID: gid, Groups: groups}, nil
}

// installPooler installs PgBouncer where it is missing, and makes its user. A
// service that the package brings is kept from running; one that was there before
// is the host's own.
func installPooler(ctx context.Context, p config.Paths, out io.Writer) error {
	if _, err := os.Stat(poolerBin); errors.Is(err, fs.ErrNotExist) {
		if err := host.InstallPackages(ctx, []host.Package{{Name: "pgbouncer", Purpose: "keeps clients' connections"}}, out); err != nil {
			return err
		}
		if _, err := systemd.Quiesce(ctx, p.Units(), "pgbouncer.service"); err != nil {
			return err
		}
	}
	return host.EnsureUser(ctx, poolerUser)
}

// installPoolerLater installs PgBouncer beside the reconciler, for a node that was
// away when it was switched on, or has joined since.
func (ps *Programs) installPoolerLater(ctx context.Context) {
	if !ps.pooler.installing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer ps.pooler.installing.Store(false)
		err := ps.onHost(ctx, hostPooler)
		ps.n.ProblemContext(ctx, api.CodePoolerInstall, err)
		if err != nil {
			node.Sleep(ctx, poolerAgain)
		}
		ps.n.Wake()
	}()
}

// PreparePooler makes sure that PgBouncer can run on this node.
func (ps *Programs) PreparePooler(ctx context.Context) error {
	if ps.pooler.process.Load() != nil {
		return nil // it does
	}
	for _, ip := range []string{"127.0.0.1", "127.0.0.2"} {
		l, err := (&net.ListenConfig{}).Listen(ctx, "tcp4", fmt.Sprintf("%s:%d", ip, poolerPort))
		if err != nil {
			return cluster.Errorf(cluster.CodeConflict, "the pooler needs port %d of %s on %s, which is taken: %s; free it and try again", poolerPort, ip, ps.n.Config.Name, reason(err))
		}
		_ = l.Close()
	}
	if _, err := poolerInstalled(); err == nil {
		return nil
	}
	// Half an installation is worst.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), PackagesTimeout)
	defer cancel()
	if err := ps.onHost(ctx, hostPooler); err != nil {
		return cluster.Errorf(cluster.CodeConflict, "PgBouncer cannot be installed on %s: %v; install the package pgbouncer there and try again", ps.n.Config.Name, err)
	}
	return nil
}

// reason is the last of an error's causes.
func reason(err error) string {
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err.Error()
}

// EmptyPoolers has no PgBouncer keep a connection to this node's PostgreSQL, which is
// about to stop and takes no new ones any more: its clients stay connected, and wait as
// all do. Without it they would see errors.
func (ps *Programs) EmptyPoolers(ctx context.Context) {
	ps.tellPoolers(ctx, emptyPooler, "a PgBouncer may lose connections")
}

// FillPoolers ends what emptyPoolers has begun, where the primary stays who it is.
func (ps *Programs) FillPoolers(ctx context.Context) {
	ps.tellPoolers(ctx, fillPooler, notFilled)
}

// notFilled is what a PgBouncer does that fillPoolerHere has not reached.
const notFilled = "a PgBouncer goes on with a connection for each transaction"

// tellPoolers has all data nodes do a task with their PgBouncer, if there is one. It
// logs otherwise for each that does not.
func (ps *Programs) tellPoolers(ctx context.Context, task node.Task[node.None, node.None], otherwise string) {
	if !pooled(ps.n.World().Settings) {
		return
	}
	for name, a := range task.RunOnAll(ctx, ps.n, node.None{}) {
		if a.Err != nil && ctx.Err() == nil {
			ps.n.Log.Warn(otherwise, "node", name, "err", a.Err)
		}
	}
}

func (ps *Programs) emptyPoolerHere(ctx context.Context, _ node.None) (none node.None, err error) {
	if ps.pooler.process.Load() == nil {
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, emptyFor)
	defer cancel()
	turn := ps.pooler.emptied.Add(1)
	go ps.fillPoolerWhenMoved(turn, ps.host.Gate().Owner)
	return none, ps.poolerConsole().Empty(ctx)
}

// fillPoolerWhenMoved lets PgBouncer keep its connections again as soon as another
// node is the primary. Should this daemon end before, the next one sees to it.
func (ps *Programs) fillPoolerWhenMoved(turn int64, from string) {
	ctx, cancel := context.WithTimeout(context.Background(), emptiedFor)
	defer cancel()
	for node.Sleep(ctx, 50*time.Millisecond) {
		if st := ps.host.Gate(); st.Owner != from && st.State == gate.Open {
			break
		}
	}
	if ps.pooler.emptied.Load() != turn {
		return // it was emptied again
	}
	if _, err := ps.fillPoolerHere(context.Background(), node.None{}); err != nil {
		ps.n.Log.Warn(notFilled, "node", ps.n.Config.Name, "err", err)
	}
}

func (ps *Programs) fillPoolerHere(ctx context.Context, _ node.None) (none node.None, err error) {
	if ps.pooler.process.Load() == nil {
		return none, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fillFor)
	defer cancel()
	return none, ps.poolerConsole().Fill(ctx)
}
