package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	uploadTimeout = 10 * time.Minute
	// trialWatchTimeout bounds the wait for a node to report the outcome of a trial.
	trialWatchTimeout = trialTimeout + trialShutdownTimeout + time.Minute
	// readyTimeout bounds the wait for a healthy cluster after each node, and initialReadyTimeout before any change.
	readyTimeout        = 5 * time.Minute
	initialReadyTimeout = 20 * time.Second

	pathProgram      = "/v1/program"       // PUT: upload a binary
	pathProgramCheck = "/v1/program/check" // POST: check that it is present and would run
	pathProgramTrial = "/v1/program/trial" // POST: run it
)

// upgradeNode is a node as planUpgrade sees it.
type upgradeNode struct {
	name              string
	role              cluster.NodeRole
	version           string
	leader, reachable bool
	trial             bool // the target version is already on trial
	serverCert        bool // the node has an external server certificate
}

// planUpgrade lists the nodes to upgrade, witnesses first and the primary last, so that a faulty version fails where it costs least.
func planUpgrade(nodes []upgradeNode, req api.UpgradeRequest) ([]upgradeNode, error) {
	refuse := func(c cluster.Code, format string, args ...any) ([]upgradeNode, error) {
		return nil, &cluster.Error{Code: c, Message: fmt.Sprintf(format, args...)}
	}
	var names []string
	var plan []upgradeNode
	for _, m := range nodes {
		names = append(names, m.name)
		if req.Node != "" && m.name != req.Node {
			continue
		}
		if !m.reachable {
			return refuse(cluster.CodeConflict, "%s does not answer: bring it back first, or upgrade the others with --node", m.name)
		}
		if m.version == req.Version && !m.trial {
			continue
		}
		if order, ok := node.CompareVersions(req.Version, m.version); !req.AllowOlder && m.version != req.Version {
			switch {
			case !ok:
				return refuse(cluster.CodeConflict, "cannot determine whether %s is newer than %s, which runs on %s: "+
					"add --allow-older to install it anyway",
					req.Version, m.version, m.name)
			case order < 0:
				return refuse(cluster.CodeConflict, "%s is older than %s, which runs on %s: add --allow-older to downgrade",
					req.Version, m.version, m.name)
			}
		}
		if order, ok := node.CompareVersions(req.Version, m.version); m.serverCert && (!ok || order < 0) {
			return refuse(cluster.CodeConflict, "%s may not support the installed server certificate, which would stop replication: "+
				"run pgha cert remove first", req.Version)
		}
		plan = append(plan, m)
	}
	if req.Node != "" && !slices.Contains(names, req.Node) {
		return refuse(cluster.CodeNoMember, "there is no node %q: use one of %s", req.Node, strings.Join(names, ", "))
	}
	rank := func(m upgradeNode) int {
		switch {
		case m.role == cluster.RoleWitness:
			return 0
		case m.leader:
			return 2
		}
		return 1
	}
	slices.SortStableFunc(plan, func(a, b upgradeNode) int { return rank(a) - rank(b) })
	return plan, nil
}

// notReadyReason explains why the next node must not be upgraded yet, or returns "".
func notReadyReason(s api.Status) string {
	if s.Health == api.NoLeader || s.Health == api.Unknown {
		return s.Verdict
	}
	replicas := 0
	for _, m := range s.Members {
		switch {
		case !m.Reachable:
			return m.Name + " does not answer"
		case m.Waiting != "":
			return m.Name + " is not up: " + m.Waiting
		case m.Upgrade != nil && m.Upgrade.Failed == "":
			return m.Name + " has " + m.Upgrade.Version + " on trial"
		case m.EtcdAway != "":
			return "the etcd of " + m.Name + " " + m.EtcdAway
		case m.Etcd == api.EtcdNone:
			return m.Name + " is not an etcd member"
		case m.Role != cluster.RoleData || m.Name == s.Leader:
			continue
		case m.Postgres != api.Replica:
			return fmt.Sprintf("PostgreSQL is not running as a replica on %s%s", m.Name, api.Paren(m.State))
		case m.LagBytes < 0:
			return "it is not known how far " + m.Name + " is behind the primary"
		}
		if !m.Remote {
			replicas++
		}
	}
	if replicas > 0 && !s.Promise.Holds && len(s.Promise.Weakened) == 0 {
		return s.Promise.Text
	}
	return ""
}

// upgrade coordinates the rolling upgrade. It only starts this node's own upgrade, and the next daemon does the rest.
func (m *Manager) upgrade(ctx context.Context, _ *node.Node, o *ops.Run, req api.UpgradeRequest) (api.UpgradeResult, error) {
	s, reports := m.n.Status(ctx), m.reports(ctx)
	plan, err := planUpgrade(upgradeNodes(s, reports, req.Version), req)
	if err != nil {
		return api.UpgradeResult{}, err
	}
	result := api.UpgradeResult{Version: req.Version, Upgraded: []string{}}
	if len(plan) == 0 {
		o.Report("%s runs already", req.Version)
		return result, nil
	}
	if req.Node == "" {
		limit := initialReadyTimeout
		if slices.ContainsFunc(plan, func(entry upgradeNode) bool { return entry.trial }) {
			limit = readyTimeout // an earlier trial is still running
		}
		if err := m.awaitReady(ctx, o, limit); err != nil {
			return api.UpgradeResult{}, &cluster.Error{Code: cluster.CodeConflict,
				Message: err.Error() + ": the whole cluster must be healthy for an upgrade (to upgrade one node anyway: --node)"}
		}
	}
	for _, entry := range plan {
		if entry.trial {
			continue // already staged
		}
		if err := m.stageBinary(ctx, o, entry.name, req); err != nil {
			return api.UpgradeResult{}, err
		}
	}
	o.IfAborted("some nodes may run %s and others the previous version, which is compatible; repeat the command to resume", req.Version)
	for _, entry := range plan {
		if req.Node == "" {
			if err := m.awaitReady(ctx, o, readyTimeout); err != nil {
				return api.UpgradeResult{}, err
			}
		}
		localTrial, err := m.activateBinary(ctx, o, entry, reports[entry.name], req)
		if err != nil {
			return api.UpgradeResult{}, err
		}
		result.Upgraded = append(result.Upgraded, entry.name)
		if localTrial != nil {
			m.continueAfterTrial(o, req)
			result.Here = localTrial
			return result, nil
		}
	}
	if req.Node == "" {
		return result, m.awaitReady(ctx, o, readyTimeout)
	}
	return result, nil
}

// reports collects the reports of all members, including this node.
func (m *Manager) reports(ctx context.Context) map[string]api.Report {
	out := m.n.Peers.FetchReports(ctx, m.n.World().Members)
	out[m.n.Config.Name] = m.n.Report(ctx)
	return out
}

func upgradeNodes(s api.Status, reports map[string]api.Report, version string) []upgradeNode {
	var out []upgradeNode
	for _, m := range s.Members {
		r, ok := reports[m.Name]
		u := r.Upgrade
		out = append(out, upgradeNode{
			serverCert: slices.ContainsFunc(m.Certificates, func(c api.CertReport) bool { return c.Role == pki.RoleServer }),
			name:       m.Name, role: m.Role, version: r.Version, leader: m.Name == s.Leader, reachable: ok,
			trial: u != nil && u.Failed == "" && u.Version == version,
		})
	}
	return out
}

// awaitReady waits until the next node may be changed.
func (m *Manager) awaitReady(ctx context.Context, o *ops.Run, limit time.Duration) error {
	waitCtx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for last := ""; ; {
		reason := notReadyReason(m.n.Status(waitCtx))
		if reason != "" && reason != last {
			last = reason
			o.Report("waiting: %s", reason)
		}
		switch {
		case reason == "":
			return nil
		case poll.Sleep(waitCtx, time.Second):
		case ctx.Err() != nil:
			return fmt.Errorf("wait for the cluster to be healthy: %s", reason)
		default:
			return &cluster.Error{Code: cluster.CodeConflict, Message: reason}
		}
	}
}

// candidateRequest asks a node to check an uploaded binary.
type candidateRequest struct {
	SHA256 string `json:"sha256"`
}

// candidateState reports whether the binary is present and would run.
type candidateState struct {
	Present bool   `json:"there"`
	Version string `json:"version,omitempty"`
	Refused string `json:"refused,omitempty"` // why it would not
}

// stageBinary uploads the binary to a node if needed and runs the preflight checks there.
func (m *Manager) stageBinary(ctx context.Context, o *ops.Run, name string, req api.UpgradeRequest) error {
	member, err := m.n.Member(name)
	if err != nil {
		return err
	}
	check := func() (st candidateState, err error) {
		if name == m.n.Config.Name {
			return m.checkCandidate(ctx, req.SHA256), nil
		}
		ctx, cancel := context.WithTimeout(ctx, 3*probeTimeout)
		defer cancel()
		err = m.n.Peers.Call(ctx, http.MethodPost, member.APIAddr(), pathProgramCheck, candidateRequest{req.SHA256}, &st)
		return st, err
	}
	st, err := check()
	if err == nil && !st.Present {
		o.Report("copying %s to %s", req.Version, name)
		if err = m.uploadBinary(ctx, member, req); err == nil {
			st, err = check()
		}
	}
	switch {
	case err != nil:
		return fmt.Errorf("copy the binary to %s: %w", name, err)
	case st.Refused != "":
		return &cluster.Error{Code: cluster.CodeConflict,
			Message: fmt.Sprintf("%s rejected %s, so nothing was changed: %s", name, req.Version, st.Refused)}
	case !st.Present || st.Version != req.Version:
		return &cluster.Error{Code: cluster.CodeConflict,
			Message: fmt.Sprintf("%s has not received the binary: run the command again", name)}
	}
	return nil
}

func (m *Manager) uploadBinary(ctx context.Context, member cluster.Member, req api.UpgradeRequest) error {
	f, err := os.Open(req.File)
	if err != nil {
		return &cluster.Error{Code: cluster.CodeBadRequest, Message: fmt.Sprintf("the daemon cannot read %s: %v", req.File, err)}
	}
	defer func() { _ = f.Close() }()
	if member.Name == m.n.Config.Name {
		return storeCandidate(m.image.Installed, req.SHA256, f)
	}
	st, err := f.Stat()
	if err != nil {
		return fmt.Errorf("read binary: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	newBody := func() io.ReadCloser { return io.NopCloser(io.NewSectionReader(f, 0, st.Size())) }
	r, err := http.NewRequestWithContext(ctx, http.MethodPut,
		"https://"+member.APIAddr()+pathProgram+"?sha256="+url.QueryEscape(req.SHA256), newBody())
	if err != nil {
		return fmt.Errorf("make request: %w", err)
	}
	r.ContentLength = st.Size()
	r.GetBody = func() (io.ReadCloser, error) { return newBody(), nil } // retry if a reused connection closes
	return m.n.Peers.Describe(member.APIAddr(), api.Do(m.n.Peers.Client, r, nil))
}

// activateBinary starts the trial on a node and waits until the binary is installed. For this node it only schedules the trial
// and returns it.
func (m *Manager) activateBinary(
	ctx context.Context, o *ops.Run, u upgradeNode, before api.Report, req api.UpgradeRequest,
) (*api.UpgradeReport, error) {
	if u.name == m.n.Config.Name {
		if u.trial {
			return m.image.Report(), nil
		}
		o.Report("%s: from %s to %s; restarting only the daemon", u.name, u.version, req.Version)
		t, err := m.prepareTrial(ctx, req.SHA256, o.Actor())
		if err != nil {
			return nil, err
		}
		o.AfterReply(func() { m.startTrial(t) })
		return t.Report(), nil
	}
	member, err := m.n.Member(u.name)
	if err != nil {
		return nil, err
	}
	t := before.Upgrade
	if !u.trial {
		o.Report("%s: from %s to %s", u.name, u.version, req.Version)
		start, cancel := context.WithTimeout(ctx, 3*probeTimeout)
		defer cancel()
		t = &api.UpgradeReport{}
		request := trialRequest{req.SHA256, o.Actor()}
		if err := m.n.Peers.Call(start, http.MethodPost, member.APIAddr(), pathProgramTrial, request, t); err != nil {
			return nil, fmt.Errorf("start %s on %s: %w", req.Version, u.name, err)
		}
	}
	after, err := m.watchTrial(ctx, member, t, before.Postgres.Postmaster != 0)
	if err != nil {
		return nil, err
	}
	if a, b := before.Postgres.Postmaster, after.Postgres.Postmaster; a != 0 && a != b {
		return nil, &cluster.Error{Code: cluster.CodeConflict,
			Message: fmt.Sprintf("PostgreSQL on %s restarted unexpectedly during the upgrade (process %d, then %d): "+
				"see pgha logs patroni there before you continue", u.name, a, b)}
	}
	o.Report("%s: runs %s; %s", u.name, req.Version, describeProcessChanges(healthFromReport(before), healthFromReport(after)))
	return nil, nil
}

func healthFromReport(r api.Report) health {
	h := health{Children: map[string]int{}, Postgres: r.Postgres.Role, Postmaster: r.Postgres.Postmaster}
	for _, c := range r.Children {
		if c.PID != 0 {
			h.Children[c.Name] = c.PID
		}
	}
	return h
}

// watchTrial waits for a trial on another node to finish.
func (m *Manager) watchTrial(ctx context.Context, member cluster.Member, t *api.UpgradeReport, needsPostgres bool) (api.Report, error) {
	waitCtx, cancel := context.WithTimeout(ctx, trialWatchTimeout)
	defer cancel()
	var last error
	for {
		callCtx, cancelCall := context.WithTimeout(waitCtx, node.PeerTimeout)
		var r api.Report
		err := m.n.Peers.Call(callCtx, http.MethodGet, member.APIAddr(), api.PathNode, nil, &r)
		cancelCall()
		switch {
		case err != nil:
			last = err
		case r.Upgrade == nil && r.Version == t.Version && needsPostgres && r.Postgres.Postmaster == 0:
			last = errors.New("its PostgreSQL does not answer")
		case r.Upgrade == nil && r.Version == t.Version:
			return r, nil
		case r.Upgrade != nil && r.Upgrade.ID == t.ID && r.Upgrade.Failed != "":
			return r, &cluster.Error{Code: cluster.CodeConflict,
				Message: fmt.Sprintf("%s runs %s again, as %s has failed there: %s", member.Name, r.Version, t.Version, r.Upgrade.Failed)}
		default:
			last = fmt.Errorf("it runs %s, on trial", r.Version)
		}
		switch {
		case poll.Sleep(waitCtx, trialPollInterval):
		case ctx.Err() != nil:
			return api.Report{}, fmt.Errorf("wait for %s with %s: %w", member.Name, t.Version, last)
		default:
			return api.Report{}, &cluster.Error{Code: cluster.CodeUnavailable,
				Message: fmt.Sprintf("%s does not become healthy with %s (%v): see systemctl status pgha there", member.Name, t.Version, last)}
		}
	}
}
