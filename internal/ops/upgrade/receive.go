package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/google/uuid"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// The receiving side of an upgrade: a node stores a binary, checks it and execs it.

// trialRequest asks a node to run an uploaded binary.
type trialRequest struct {
	SHA256 string `json:"sha256"`
	Actor  string `json:"actor"`
}

// checkCandidate runs the preflight checks of an uploaded binary.
func (m *Manager) checkCandidate(ctx context.Context, sum string) candidateState {
	path := candidatePath(m.image.Installed)
	if have, err := fileSHA256(path); err != nil || have != sum {
		return candidateState{}
	}
	info, _, err := Inspect(ctx, path)
	if err == nil {
		_, err = probeBinary(ctx, path, "run", "--check")
	}
	if err != nil {
		return candidateState{Present: true, Refused: err.Error()}
	}
	return candidateState{Present: true, Version: info.Version}
}

// prepareTrial prepares the exec of an uploaded binary. The caller must call startTrial after responding to the requester.
func (m *Manager) prepareTrial(ctx context.Context, sum, actor string) (_ *trial, err error) {
	conflict := func(format string, args ...any) (*trial, error) {
		return nil, &cluster.Error{Code: cluster.CodeConflict, Message: fmt.Sprintf(format, args...)}
	}
	if !m.binaryMu.TryLock() {
		return conflict("%s is already replacing its binary", m.n.Config.Name)
	}
	defer func() {
		if err != nil { // on success, stay locked until the exec
			m.binaryMu.Unlock()
		}
	}()
	if t := m.image.activeTrial(); t != nil {
		return conflict("%s has %s on trial: wait until that is over", m.n.Config.Name, t.Version)
	}
	if m.deps.Holds.StartsBlocked() {
		return conflict("%s is being stopped", m.n.Config.Name)
	}
	st := m.checkCandidate(ctx, sum)
	switch {
	case st.Refused != "":
		return conflict("%s", st.Refused)
	case !st.Present:
		return conflict("the binary is no longer on %s: run the command again", m.n.Config.Name)
	}
	if err := installRunningBinary(m.image.Installed); err != nil {
		return nil, err
	}
	id, err := uuid.NewRandom()
	if err != nil {
		return nil, fmt.Errorf("make id of trial: %w", err)
	}
	t := trial{
		ID: id.String(), Version: st.Version, From: api.Version, Actor: actor, Installed: m.image.Installed,
		PID: os.Getpid(), Started: time.Now().UTC(), Before: m.health(),
	}
	if err := fsx.WriteJSON(m.n.Paths.Trial(), t, 0o600); err != nil {
		return nil, err
	}
	if err := m.deps.ExtendLeaseForRestart(); err != nil { // last, because it cannot be undone
		return nil, errors.Join(err, removeTrialFile(m.n.Paths))
	}
	m.n.Event(api.EventUpgrade, m.n.Config.Name, actor, "pgha %s is on trial", t.Version)
	return &t, nil
}

// startTrial requests the exec of the candidate and returns immediately.
func (m *Manager) startTrial(t *trial) {
	m.deps.RequestReexec(&Reexec{Path: candidatePath(t.Installed), state: execState{Installed: t.Installed, Trial: t.ID}})
}

// runRestart is the operation that re-executes the running binary.
func (m *Manager) runRestart(_ context.Context, _ *node.Node, o *ops.Run, _ node.None) (node.None, error) {
	conflict := func(text string) (node.None, error) {
		return node.None{}, &cluster.Error{Code: cluster.CodeConflict, Message: m.n.Config.Name + text}
	}
	if !m.binaryMu.TryLock() {
		return conflict(" is already replacing its binary")
	}
	if m.image.activeTrial() != nil {
		m.binaryMu.Unlock()
		return conflict(" has a new version on trial: wait until that is over")
	}
	if err := m.deps.ExtendLeaseForRestart(); err != nil {
		m.binaryMu.Unlock()
		return node.None{}, err
	}
	o.Report("%s: restarting only the daemon", m.n.Config.Name)
	o.AfterReply(m.RestartDaemon)
	return struct{}{}, nil
}

// RestartDaemon re-executes the running binary to apply a configuration change. It returns immediately.
func (m *Manager) RestartDaemon() {
	m.deps.RequestReexec(&Reexec{Path: selfExe, state: execState{Installed: m.image.Installed}})
}

// serveUpload receives a binary. The sender waits for the response, so the read deadline is extended for slow networks.
func (m *Manager) serveUpload(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(uploadTimeout))
	if !m.binaryMu.TryLock() {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeConflict, Message: "another binary is being uploaded to " + m.n.Config.Name})
		return
	}
	defer m.binaryMu.Unlock()
	if m.image.activeTrial() != nil {
		api.Reply(w, nil,
			&cluster.Error{Code: cluster.CodeConflict, Message: m.n.Config.Name + " has a new version on trial: wait until that is over"})
		return
	}
	api.Reply(w, struct{}{}, storeCandidate(m.image.Installed, r.URL.Query().Get("sha256"), r.Body))
}

func (m *Manager) serveCheck(w http.ResponseWriter, r *http.Request) {
	var req candidateRequest
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	// The check outlasts the read timeout.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	api.Reply(w, m.checkCandidate(r.Context(), req.SHA256), nil)
}

func (m *Manager) serveTrial(w http.ResponseWriter, r *http.Request) {
	var req trialRequest
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	t, err := m.prepareTrial(r.Context(), req.SHA256, api.Clip(req.Actor))
	api.Reply(w, t.Report(), err)
	if err == nil {
		_ = http.NewResponseController(w).Flush()
		m.startTrial(t)
	}
}
