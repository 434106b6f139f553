package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

// CheckTask restores the newest state into a scratch directory, reads all of it, and removes
// it. What is wrong is in the answer; an error says that nothing could be tried.
var CheckTask = node.Task[node.None, api.RestoreCheck]{Name: "check-restore"}

// checkOperation has the best node do that, and keeps what came of it.
var checkOperation = ops.Implement(api.OpBackupCheck, ops.DataNode, planCheck, runCheck)

// KeyCheck is where the last check stands in etcd, below the cluster's own prefix.
const KeyCheck = "restore-check"

const (
	// staleAfter is how much older than the check the newest heartbeat may be: the primary
	// writes one each minute, and archives each minute.
	staleAfter = 5 * time.Minute
	// maxProblem bounds what is kept of a report of damage.
	maxProblem = 1000
)

func (r *Restores) check(ctx context.Context, _ node.None) (api.RestoreCheck, error) {
	c := api.RestoreCheck{Node: r.n.Config.Name, Started: time.Now().UTC().Truncate(time.Second)}
	ctx, end, err := r.begin(ctx, "the restore check")
	if err != nil {
		return c, err
	}
	defer end()
	e, err := r.engine()
	if err != nil {
		return c, err
	}
	plan, err := r.find(ctx, target{})
	if err != nil {
		return failed(ctx, c, err)
	}
	c.Backup, c.Size = plan.first().Label, plan.first().Size
	free, err := r.free()
	if err != nil {
		return c, err
	}
	begun := time.Now()
	if full := decideRoom(free, c.Size); full != nil {
		c.FilesOnly = full.Error()
		err := e.Verify(ctx, plan.first().Repo)
		c.Read = time.Since(begun)
		return failed(ctx, c, err)
	}
	s, err := r.place(checkName).restoreScratch(ctx, plan, false, r.hears())
	if errors.As(err, new(youngSpace)) {
		return c, err // nothing is wrong with the backups: the check is made after the next one
	}
	if err != nil {
		return failed(ctx, c, err)
	}
	c.Backup, c.Duration = s.from.Label, time.Since(begun)
	c, err = s.examine(ctx, c)
	if s.skipped != "" {
		c.Problem = joinWarnings(c.Problem, s.skipped+": make a new one with pgha backup now --full")
	}
	r.n.Problem(api.CodeScratchServers, s.stop(context.WithoutCancel(ctx)))
	return c, err
}

// tidyCheck removes what a check could not: the next one may be a week away.
func (r *Restores) tidyCheck(ctx context.Context) {
	if len(r.n.ProblemsOf(api.CodeScratchServers)) == 0 {
		return
	}
	ctx, end, err := r.begin(ctx, "the removal of what a restore check has left")
	if err != nil {
		return // later
	}
	defer end()
	r.n.PartProblem(ctx, api.CodeScratchServers, r.place(checkName).Clear(ctx))
}

// failed is a check that has found something wrong; one that was ended has found nothing.
func failed(ctx context.Context, c api.RestoreCheck, err error) (api.RestoreCheck, error) {
	if ctx.Err() != nil {
		return c, fmt.Errorf("the restore check was ended: %w", context.Cause(ctx))
	}
	if err != nil {
		c.Problem = explained(err).Error()
	}
	return c, nil
}

// examine looks for the newest heartbeat, and reads every table and index.
func (s *scratch) examine(ctx context.Context, c api.RestoreCheck) (api.RestoreCheck, error) {
	conn, err := s.connect(ctx, "postgres")
	if err != nil {
		return failed(ctx, c, err)
	}
	err = conn.QueryRow(ctx, newestBeatSQL).Scan(&c.Newest)
	_ = conn.Close(ctx)
	if err != nil && !lacking(err) {
		return failed(ctx, c, err)
	}
	c.Newest = c.Newest.UTC()
	begun := time.Now()
	_, err = s.run(ctx, "pg_amcheck", "--all", "--install-missing", "--host="+s.SocketDir(), fmt.Sprintf("--port=%d", scratchPort), "--username=postgres")
	if err == nil {
		err = cmp.Or(s.verifyChecksums(ctx), decideFresh(c.Started, c.Newest))
	} else if ctx.Err() == nil {
		err = s.unread(err)
	}
	c.Read = time.Since(begun)
	return failed(ctx, c, err)
}

// verifyChecksums stops the server and reads every page: pg_amcheck skips GIN, GiST, hash and BRIN indexes.
func (s *scratch) verifyChecksums(ctx context.Context) error {
	control, err := s.tools().ReadControl(ctx, s.data())
	if err != nil || !control.Checksums {
		return err
	}
	// pg_checksums fails on the link of a dropped tablespace.
	if err := errors.Join(s.quit(ctx), s.unbar()); err != nil {
		return err
	}
	out, err := s.tools().Run(ctx, "pg_checksums", "--check", "--pgdata="+s.data())
	if first, _, _ := strings.Cut(out.Stderr, "\n"); err != nil && strings.Contains(first, "checksum verification failed") {
		return fmt.Errorf("the restored database is damaged, and the living one may be (%s): see pgha doctor explain checksums",
			strings.ReplaceAll(first, s.data()+"/", ""))
	}
	return err
}

// foundDamage is how pg_amcheck ends then.
const foundDamage = 2

// unread tells damage that pg_amcheck has found from a check that did not come to its end, as
// when the kernel has ended the scratch server for want of memory.
func (s *scratch) unread(err error) error {
	text := err.Error()
	if len(text) > maxProblem {
		text = strings.ToValidUTF8(text[:maxProblem], "") + "…"
	}
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != foundDamage || s.hasEnded() {
		return fmt.Errorf("the restored database could not be read to its end: pgha backup check tries again. %s", text)
	}
	return fmt.Errorf("the restored database is damaged, and the living one may be: run pg_amcheck --all there. %s", text)
}

func (s *scratch) hasEnded() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// decideFresh says whether a restored database is as new as it has to be. Recovery ends
// without an error where WAL is missing.
func decideFresh(started, newest time.Time) error {
	switch {
	case newest.IsZero():
		return errors.New("the restored database has no heartbeat: it is from before backups were turned on; make another one with pgha backup now --full")
	case started.Sub(newest) > staleAfter:
		return fmt.Errorf("the restored database ends at %s: what was committed later is not in the store; see pgha status for why WAL does not arrive there", told(newest))
	}
	return nil
}

// chooseChecker names the node that restores for a check: the one on which there is room,
// and a replica's before the primary's.
func chooseChecker(ctx context.Context, n *node.Node) (c choice, name string, err error) {
	c = choice{order: n.DataNodes()}
	if o, _, err := switchover.Observe(ctx, n); err == nil {
		c.leader = o.Leader
	}
	c.looks = LookTask.OnAll(ctx, n, LookRequest{To: &Target{}})
	name, err = decideChecker(c)
	return c, name, err
}

// decideChecker is [decideHost] for a check, which takes place beside whatever is shown. If
// nobody can restore, a replica's host finds out and tells why.
func decideChecker(c choice) (string, error) {
	var first string
	for _, primary := range []bool{false, true} {
		for _, name := range c.order {
			if (name == c.leader) != primary {
				continue
			}
			a := c.looks[name]
			if a.Err == nil {
				return name, nil
			}
			if first == "" && errors.As(a.Err, new(*cluster.Error)) {
				first = name
			}
		}
	}
	if first == "" {
		return "", cluster.Refusal(cluster.CodeUnavailable, "no data node answers that could restore: see pgha status")
	}
	return first, nil
}

func planCheck(ctx context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	c, name, err := chooseChecker(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Restore the newest state on " + name + ", and read all of it"}
	if err := c.looks[name].Err; err != nil {
		p.Warning = err.Error()
	}
	p.Steps = []string{
		"It is restored into a directory of its own, and started there.",
		"The newest heartbeat has to be in it, and every table and index is read.",
		"Then it is removed. Result and duration are kept.",
	}
	return p, nil
}

func runCheck(ctx context.Context, n *node.Node, run *ops.Run, _ node.None) (api.RestoreCheck, error) {
	c, name, err := chooseChecker(ctx, n)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	m, err := n.Member(name)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	seal(ctx, n, c.leader, run)
	run.Leaves("%s removes what it has copied, and the last check is the one before", name)
	run.Say("%s: restoring the newest state", name)
	out, err := follow(ctx, n, run, m, func() (api.RestoreCheck, error) { return CheckTask.On(ctx, n, m, node.None{}) })
	if err != nil {
		return out, refusalOf(name, err)
	}
	if out.Problem != "" {
		last, err := LastCheck(ctx, n)
		if err != nil {
			return out, err
		}
		out.LastWhole = last.Whole()
	}
	if err := keep(ctx, n, out); err != nil {
		return out, err
	}
	run.Leaves("")
	run.Say("%s", out.Words())
	n.Event(api.EventOperation, name, run.Actor(), "restore check: %s", out.Words())
	return out, nil
}

// keep stores the result of a check for the whole cluster.
func keep(ctx context.Context, n *node.Node, c api.RestoreCheck) error {
	value, err := json.Marshal(c)
	if err != nil {
		return fmt.Errorf("encode restore check: %w", err)
	}
	err = ops.Patient(ctx, func(ctx context.Context) error { // it took hours
		client, err := n.Etcd()
		if err != nil {
			return err
		}
		_, err = client.Put(ctx, cluster.NewStore(nil, n.State.ClusterID).Prefix()+KeyCheck, string(value))
		return err
	})
	if err != nil {
		return fmt.Errorf("store restore check: %w", err)
	}
	n.Wake()
	return nil
}

// LastCheck reads the last restore check, nil if there was none.
func LastCheck(ctx context.Context, n *node.Node) (*api.RestoreCheck, error) {
	store, err := n.Store()
	if err != nil {
		return nil, err
	}
	return readCheck(ctx, &store.Reader)
}

// Read has everybody see the last restore check beside the backups.
func Read(ctx context.Context, store *cluster.Reader, w *node.World) error {
	if w.Backups == nil {
		return nil
	}
	var err error
	w.Backups.Check, err = readCheck(ctx, store)
	return err
}

func readCheck(ctx context.Context, store *cluster.Reader) (*api.RestoreCheck, error) {
	var c api.RestoreCheck
	if _, ok, err := store.Value(ctx, KeyCheck, &c); err != nil || !ok {
		return nil, err
	}
	return &c, nil
}

// Endpoints are what root can ask of it.
func (r *Restores) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Operator.May("GET "+api.PathRestoreCheck, func(w http.ResponseWriter, req *http.Request) {
			c, err := LastCheck(req.Context(), r.n)
			api.Reply(w, c, err)
		}),
		node.Operator.May("GET "+api.PathBeside, func(w http.ResponseWriter, req *http.Request) {
			if err := r.n.NotOnWitness("has no database to go back in"); err != nil {
				api.Reply(w, nil, err)
				return
			}
			all, silent := there(req.Context(), r.n)
			if len(all) > 0 {
				silent = nil
			}
			api.Reply(w, all, silent)
		}),
	}
}
