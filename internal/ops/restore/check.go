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

// CheckTask restores the latest state into a scratch directory, reads all of it, and deletes it. Findings are in the result; an
// error means that the check could not run.
var CheckTask = node.Task[node.None, api.RestoreCheck]{Name: "check-restore"}

// checkOperation runs [CheckTask] on the best node and stores the result.
var checkOperation = ops.Implement(api.OpBackupCheck, ops.DataNode, planCheck, runCheck)

// KeyCheck is the etcd key of the last restore check, relative to the cluster prefix.
const KeyCheck = "restore-check"

const (
	// maxHeartbeatAge limits how far the newest restored heartbeat may predate the check. The primary writes a heartbeat and
	// archives WAL every minute.
	maxHeartbeatAge = 5 * time.Minute
	// maxProblemLen limits the stored part of a corruption report.
	maxProblemLen = 1000
)

func (r *Manager) check(ctx context.Context, _ node.None) (api.RestoreCheck, error) {
	c := api.RestoreCheck{Node: r.n.Config.Name, Started: time.Now().UTC().Truncate(time.Second)}
	ctx, release, err := r.beginJob(ctx, "the restore check")
	if err != nil {
		return c, err
	}
	defer release()
	e, err := r.engine()
	if err != nil {
		return c, err
	}
	plan, err := r.planRecovery(ctx, target{})
	if err != nil {
		return checkResult(ctx, c, err)
	}
	c.Backup, c.Size = plan.first().Label, plan.first().Size
	free, err := r.freeSpace()
	if err != nil {
		return c, err
	}
	start := time.Now()
	if spaceErr := decideFreeSpace(free, c.Size); spaceErr != nil {
		c.FilesOnly = spaceErr.Error()
		err := e.Verify(ctx, plan.first().Repo)
		c.Read = time.Since(start)
		return checkResult(ctx, c, err)
	}
	s, err := r.workspace(checkName).restoreScratch(ctx, plan, false, r.trackProgress())
	if errors.As(err, new(lateTablespaceError)) {
		return c, err // the backups are intact; check after the next backup
	}
	if err != nil {
		return checkResult(ctx, c, err)
	}
	c.Backup, c.Duration = s.from.Label, time.Since(start)
	c, err = s.checkIntegrity(ctx, c)
	if s.skipped != "" {
		c.Problem = joinWarnings(c.Problem, s.skipped+": make a new one with pgha backup now --full")
	}
	r.n.Problem(api.CodeScratchServers, s.destroy(context.WithoutCancel(ctx)))
	return c, err
}

// cleanUpCheck retries a failed cleanup, because the next check may be a week away.
func (r *Manager) cleanUpCheck(ctx context.Context) {
	if len(r.n.ProblemsOf(api.CodeScratchServers)) == 0 {
		return
	}
	ctx, release, err := r.beginJob(ctx, "the cleanup after a restore check")
	if err != nil {
		return // retried later
	}
	defer release()
	r.n.ProblemContext(ctx, api.CodeScratchServers, r.workspace(checkName).Clear(ctx))
}

// checkResult records err as the check's finding. A canceled check returns an error instead.
func checkResult(ctx context.Context, c api.RestoreCheck, err error) (api.RestoreCheck, error) {
	if ctx.Err() != nil {
		return c, fmt.Errorf("the restore check was cancelled: %w", context.Cause(ctx))
	}
	if err != nil {
		c.Problem = asRefusal(err).Error()
	}
	return c, nil
}

// checkIntegrity checks the age of the newest heartbeat and reads every table and index.
func (s *scratchServer) checkIntegrity(ctx context.Context, c api.RestoreCheck) (api.RestoreCheck, error) {
	conn, err := s.connect(ctx, "postgres")
	if err != nil {
		return checkResult(ctx, c, err)
	}
	err = conn.QueryRow(ctx, lastHeartbeatSQL).Scan(&c.Newest)
	_ = conn.Close(ctx)
	if err != nil && !isMissingTable(err) {
		return checkResult(ctx, c, err)
	}
	c.Newest = c.Newest.UTC()
	start := time.Now()
	_, err = s.runTool(ctx, "pg_amcheck", "--all", "--install-missing", "--host="+s.SocketDir(),
		fmt.Sprintf("--port=%d", scratchPort), "--username=postgres")
	if err == nil {
		err = cmp.Or(s.verifyChecksums(ctx), decideFresh(c.Started, c.Newest))
	} else if ctx.Err() == nil {
		err = s.amcheckError(err)
	}
	c.Read = time.Since(start)
	return checkResult(ctx, c, err)
}

// verifyChecksums stops the server and reads every page: pg_amcheck skips GIN, GiST, hash and BRIN indexes.
func (s *scratchServer) verifyChecksums(ctx context.Context) error {
	control, err := s.tools().ReadControl(ctx, s.dataDir())
	if err != nil || !control.Checksums {
		return err
	}
	// pg_checksums fails on the link of a dropped tablespace.
	if err := errors.Join(s.shutDown(ctx), s.unlockTablespaces()); err != nil {
		return err
	}
	out, err := s.tools().Run(ctx, "pg_checksums", "--check", "--pgdata="+s.dataDir())
	if first, _, _ := strings.Cut(out.Stderr, "\n"); err != nil && strings.Contains(first, "checksum verification failed") {
		return fmt.Errorf("the restored database is damaged, and the live database may be too (%s): see pgha doctor explain checksums",
			strings.ReplaceAll(first, s.dataDir()+"/", ""))
	}
	return err
}

// amcheckCorruptExit is pg_amcheck's exit code for corruption.
const amcheckCorruptExit = 2

// amcheckError distinguishes corruption from an incomplete check, for example after an OOM kill of the scratch server.
func (s *scratchServer) amcheckError(err error) error {
	text := err.Error()
	if len(text) > maxProblemLen {
		text = strings.ToValidUTF8(text[:maxProblemLen], "") + "…"
	}
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != amcheckCorruptExit || s.hasExited() {
		return fmt.Errorf("the restored database could not be read completely: retry with pgha backup check. %s", text)
	}
	return fmt.Errorf("the restored database is damaged, and the live database may be too: run pg_amcheck --all there. %s", text)
}

func (s *scratchServer) hasExited() bool {
	select {
	case <-s.exited:
		return true
	default:
		return false
	}
}

// decideFresh fails if the restored database is too old. Recovery itself reports no error when WAL is missing.
func decideFresh(started, newest time.Time) error {
	switch {
	case newest.IsZero():
		return errors.New("the restored database has no heartbeat, because it is from before backups were turned on: " +
			"run pgha backup now --full")
	case started.Sub(newest) > maxHeartbeatAge:
		return fmt.Errorf("the restored database ends at %s: later commits are not in the repository; "+
			"see pgha status for archiving errors", formatTime(newest))
	}
	return nil
}

// chooseChecker chooses a node with enough free space for a restore check, preferring replicas.
func chooseChecker(ctx context.Context, n *node.Node) (c hostSurvey, name string, err error) {
	active := n.World().PromotableNodes()
	c = hostSurvey{dataNodes: node.MemberNames(active)}
	if o, _, err := switchover.Observe(ctx, n); err == nil {
		c.leader = o.Leader
	}
	c.statuses = InspectSideTask.RunOnMembers(ctx, n, active, InspectRequest{To: &Target{}})
	name, err = decideChecker(c)
	return c, name, err
}

// decideChecker is [decideHost] for a check, which ignores side instances. If no node can restore, a reachable node, preferably a
// replica, runs the check to report the reason.
func decideChecker(c hostSurvey) (string, error) {
	var first string
	for _, primary := range []bool{false, true} {
		for _, name := range c.dataNodes {
			if (name == c.leader) != primary {
				continue
			}
			a := c.statuses[name]
			if a.Err == nil {
				return name, nil
			}
			if first == "" && errors.As(a.Err, new(*cluster.Error)) {
				first = name
			}
		}
	}
	if first == "" {
		return "", cluster.Errorf(cluster.CodeUnavailable, "no data node is reachable for the restore: see pgha status")
	}
	return first, nil
}

func planCheck(ctx context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	c, name, err := chooseChecker(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Restore the newest state on " + name + " and verify it"}
	if err := c.statuses[name].Err; err != nil {
		p.Warning = err.Error()
	}
	p.Steps = []string{
		"The backup is restored into a separate directory and started as a temporary instance.",
		"The copy must contain the newest heartbeat, and every table and index is read.",
		"The copy is then deleted. The result and duration are recorded.",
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
	archiveCurrentWAL(ctx, n, c.leader, run)
	run.IfAborted("%s deletes its copy, and the result of the previous check is kept", name)
	run.Report("%s: restoring the newest state", name)
	out, err := withNodeProgress(ctx, n, run, m, func() (api.RestoreCheck, error) { return CheckTask.RunOn(ctx, n, m, node.None{}) })
	if err != nil {
		return out, wrapNodeError(name, err)
	}
	if out.Problem != "" {
		last, err := LastCheck(ctx, n)
		if err != nil {
			return out, err
		}
		out.LastWhole = last.Whole()
	}
	if err := saveCheck(ctx, n, out); err != nil {
		return out, err
	}
	run.IfAborted("")
	run.Report("%s", out.Words())
	n.Event(api.EventOperation, name, run.Actor(), "restore check: %s", out.Words())
	return out, nil
}

// saveCheck stores the result of a check in etcd.
func saveCheck(ctx context.Context, n *node.Node, c api.RestoreCheck) error {
	value, err := json.Marshal(c)
	if err != nil {
		return fmt.Errorf("encode restore check: %w", err)
	}
	err = ops.RetryEtcd(ctx, func(ctx context.Context) error { // the check may have taken hours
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

// LastCheck returns the last restore check, or nil if there was none.
func LastCheck(ctx context.Context, n *node.Node) (*api.RestoreCheck, error) {
	store, err := n.Store()
	if err != nil {
		return nil, err
	}
	return readCheck(ctx, &store.Reader)
}

// LoadCheck adds the last restore check to the backup status in w.
func LoadCheck(ctx context.Context, store *cluster.Reader, w *node.World) error {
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

// Endpoints returns the operator endpoints for restore checks and side instances.
func (r *Manager) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Operator.Allow("GET "+api.PathRestoreCheck, func(w http.ResponseWriter, req *http.Request) {
			c, err := LastCheck(req.Context(), r.n)
			api.Reply(w, c, err)
		}),
		node.Operator.Allow("GET "+api.PathBeside, func(w http.ResponseWriter, req *http.Request) {
			if err := r.n.RequireDataNode("has no database to restore"); err != nil {
				api.Reply(w, nil, err)
				return
			}
			all, listErr := listSideInstances(req.Context(), r.n)
			if len(all) > 0 {
				listErr = nil
			}
			api.Reply(w, all, listErr)
		}),
	}
}
