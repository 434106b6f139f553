package secrets

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// rotationProgress tracks the reconciler's work on an unconfirmed password or CA rotation. The work is safe to repeat after a restart.
type rotationProgress struct {
	step       int64 // the CA step that loaded refers to
	loaded     map[string]bool
	waitReason string
}

// ReadRotationState reads the CA state and the members' confirmations into w. A data node also reads the server certificate.
func (m *Manager) ReadRotationState(ctx context.Context, store *cluster.Reader, w *node.World) (err error) {
	w.CA, _, err = store.CAState(ctx, m.n.EncryptionKey)
	if err != nil {
		return err
	}
	if m.n.EncryptionKey != nil {
		cert, err := store.ServerCert(ctx, *m.n.EncryptionKey)
		if err != nil {
			return err
		}
		m.server.stored.Store(&cert)
	}
	w.Applied, err = store.RotationProgressByNode(ctx)
	return err
}

// appliedCAStep returns the last CA rotation step that this node applied.
func (m *Manager) appliedCAStep() (int64, error) {
	data, err := os.ReadFile(m.n.Paths.CAStep())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read step of the CA: %w", err)
	}
	step, err := strconv.ParseInt(string(bytes.TrimSpace(data)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read step of the CA: %s is damaged: %w", m.n.Paths.CAStep(), err)
	}
	return step, nil
}

// ApplyCA updates the local CA files to the cluster's CA state. The processes load them through ConfirmRotation and certificate renewal.
func (m *Manager) ApplyCA(w node.World) error {
	if w.CA == nil {
		return m.writePostgresTrust(nil)
	}
	last, err := m.appliedCAStep()
	if err != nil {
		return err
	}
	if w.CA.Step < last {
		// Any node that can write to etcd, even a witness, could otherwise restore a deliberately distrusted CA.
		return fmt.Errorf("etcd holds CA rotation step %d, but this node already applied step %d and keeps its CAs: "+
			"if etcd was restored from an old snapshot, rotate the CA again (pgha rotate ca)", w.CA.Step, last)
	}
	if m.n.EncryptionKey != nil {
		// Write the key before the certificate. A node that stops in between cannot sign, and resumes here.
		if old, err := os.ReadFile(m.n.Paths.SealedCAKey()); err != nil || !bytes.Equal(old, w.CA.Keys[0]) {
			if err := fsx.WriteFile(m.n.Paths.SealedCAKey(), w.CA.Keys[0], 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
				return fmt.Errorf("write CA key: %w", err)
			}
		}
	}
	trust := w.CA.TrustPEM()
	if m.n.EncryptionKey == nil {
		// A data node reissues its own certificates in this same pass, but a witness needs a trusted certificate to request a new one.
		if err := m.checkOwnCertsTrusted(w.CA); err != nil {
			return err
		}
	}
	if old, err := os.ReadFile(m.n.PKI.CAPath()); err != nil || !bytes.Equal(old, trust) {
		if err := m.n.PKI.WriteCA(trust); err != nil {
			return err
		}
		m.n.Log.Info("CA certificates replaced", "step", w.CA.Step, "phase", string(w.CA.Phase))
	}
	if err := m.writePostgresTrust(w.CA); err != nil {
		return err
	}
	if w.CA.Step == last {
		return nil
	}
	return fsx.WriteFile(m.n.Paths.CAStep(), fmt.Appendln(nil, w.CA.Step), 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// checkOwnCertsTrusted rejects a state that distrusts this node's own certificates, with which it could never start again.
func (m *Manager) checkOwnCertsTrusted(s *cluster.CAState) error {
	for _, r := range m.n.Config.Role.Roles() {
		b, err := m.n.PKI.Bundle(r)
		if err != nil {
			return fmt.Errorf("check certificate %s before the trusted CAs change: %w", r, err)
		}
		// The bundle includes its issuing CA.
		if !pki.SameTrust(b.CAPEM, s.Certs[0]) && (len(s.Certs) < 2 || !pki.SameTrust(b.CAPEM, s.Certs[1])) {
			issuer, _ := pki.Fingerprint(b.CAPEM) // already parsed once
			return fmt.Errorf("CA rotation step %d does not trust the CA %s, which signed this node's certificate %s, "+
				"so this node keeps its CAs: if it can no longer connect to the others, "+
				"run pgha member replace %s on a data node and follow the instructions",
				s.Step, issuer, r, m.n.Config.Name)
		}
	}
	return nil
}

// ConfirmRotation records in etcd that every local component uses the current secrets and CAs. Until that is true, it sets the
// wait reason.
func (m *Manager) ConfirmRotation(ctx context.Context, w node.World) error {
	want := w.Applied[m.n.Config.Name]
	if w.CA != nil {
		want.CA = w.CA.Step
	}
	if w.Secrets != nil {
		want.Secrets = w.Secrets.Generation
	}
	if w.ViewFresh && want != w.Applied[m.n.Config.Name] {
		reason, err := m.applyPending(ctx, w)
		m.setWaitReason(reason)
		if err != nil || reason != "" {
			return err
		}
		store, err := m.n.Store()
		if err != nil {
			return nil // the next pass retries
		}
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return store.PutRotationProgress(ctx, m.n.Config.Name, want)
	}
	m.setWaitReason("")
	return m.dropOldPasswords(ctx, w)
}

// WaitReason returns why this node has not yet confirmed a rotation, or "".
func (m *Manager) WaitReason() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rotation.waitReason
}

func (m *Manager) setWaitReason(reason string) {
	m.mu.Lock()
	m.rotation.waitReason = reason
	m.mu.Unlock()
}

// applyPending runs the remaining local steps of a rotation. It returns why it must wait, or "" when done.
func (m *Manager) applyPending(ctx context.Context, w node.World) (string, error) {
	if w.CA != nil && w.Applied[m.n.Config.Name].CA != w.CA.Step {
		if last, err := m.appliedCAStep(); err != nil || last < w.CA.Step {
			return "it has not applied the CA certificates (see its problems)", err
		}
		due, err := m.certificatesToRenew(ctx, w)
		if err != nil || len(due) > 0 {
			return "its certificates are being reissued", err
		}
		if m.n.Config.Role == cluster.RoleData {
			if reason, err := m.reloadTrust(ctx, w); err != nil || reason != "" {
				return reason, err
			}
		}
		if reason := m.deps.EtcdTrustMismatch(); reason != "" {
			return reason, nil
		}
	}
	if w.Secrets != nil && w.Applied[m.n.Config.Name].Secrets != w.Secrets.Generation {
		return m.checkPatroniPassword(ctx, w)
	}
	return "", nil
}

// reloadTrust makes the child processes reload certificates and CAs, once per step.
func (m *Manager) reloadTrust(ctx context.Context, w node.World) (string, error) {
	if m.rotation.step != w.CA.Step || m.rotation.loaded == nil {
		m.rotation.step, m.rotation.loaded = w.CA.Step, map[string]bool{}
	}
	once := func(component string, f func() error) error {
		if m.rotation.loaded[component] {
			return nil
		}
		if err := f(); err != nil {
			return fmt.Errorf("load CA certificates into %s: %w", component, err)
		}
		m.rotation.loaded[component] = true
		return nil
	}
	err := errors.Join(
		once("PostgreSQL", func() error { return m.deps.Programs.ReloadPostgres(ctx) }),
		once("HAProxy", func() error {
			if m.deps.Programs.HAProxy.Status().State != supervisor.Running {
				return nil // it reads the files when it starts
			}
			// Not through the runtime socket: HAProxy 2.6 crashes when a certificate
			// and a CA file are both replaced there. Sessions stay with the old worker.
			return m.deps.Programs.ReloadHAProxy(ctx)
		}),
		// Patroni's API reloads the CAs only when its certificate changes.
		once("Patroni", func() error {
			return m.reissue(ctx, w, map[pki.Role]string{pki.RolePatroni: "the trusted CAs have changed"})
		}),
	)
	if err != nil {
		return "its services are loading the CA certificates", err
	}
	if !m.isPatroniCertCurrent(ctx) {
		return "its Patroni has not loaded the CA certificates yet", nil
	}
	return "", nil
}

// isPatroniCertCurrent reports whether Patroni's API, if it runs, serves the certificate that is on disk.
func (m *Manager) isPatroniCertCurrent(ctx context.Context) bool {
	if m.deps.Programs.Patroni.Status().State != supervisor.Running {
		return true // it reads the files when it starts
	}
	b, err := m.n.PKI.Bundle(pki.RolePatroni)
	if err != nil {
		return false
	}
	addr := netip.AddrPortFrom(m.n.Config.Address, m.n.Config.Ports.Patroni)
	conn, err := m.n.Certs.DialTLS(node.PeerTimeout, nil)(ctx, "tcp", addr.String())
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	t, ok := conn.(*tls.Conn)
	return ok && t.ConnectionState().PeerCertificates[0].Equal(b.Leaf)
}

// checkPatroniPassword returns "" if Patroni accepts the current password, or else the reason to wait.
func (m *Manager) checkPatroniPassword(ctx context.Context, w node.World) (string, error) {
	if m.deps.Programs.Patroni.Status().State != supervisor.Running {
		return "", nil // its configuration is written before it starts
	}
	ctx, cancel := context.WithTimeout(ctx, node.PeerTimeout)
	defer cancel()
	url := "https://" + netip.AddrPortFrom(m.n.Config.Address, m.n.Config.Ports.Patroni).String()
	err := patroni.NewClient(url, m.n.Certs.ClientConfig(nil), cluster.PatroniRESTUser, w.Secrets.PatroniREST).CheckPassword(ctx)
	var status *patroni.StatusError
	switch {
	case err == nil:
		return "", nil
	case errors.As(err, &status) && status.Code == http.StatusUnauthorized:
		// The last reload may have come too early, so repeat it.
		return "its Patroni has not loaded the new password yet", m.deps.Programs.RequestPatroniReload()
	}
	return "its Patroni does not answer", nil
}

// dropOldPasswords deletes the previous passwords once every data node has confirmed the current ones. Any data node may do so.
func (m *Manager) dropOldPasswords(ctx context.Context, w node.World) error {
	if w.Secrets == nil || len(w.Secrets.FormerPasswords()) == 0 || !w.ViewFresh {
		return nil
	}
	for _, member := range w.Members {
		if member.Role == cluster.RoleData && w.Applied[member.Name].Secrets != w.Secrets.Generation {
			return nil
		}
	}
	store, err := m.n.Store()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	old, err := store.EncryptedSecrets(ctx)
	if err != nil {
		return err
	}
	s, err := cluster.DecryptSecrets(*m.n.EncryptionKey, m.n.State.ClusterID, old)
	if err != nil {
		return err
	}
	if s.Generation != w.Secrets.Generation {
		return nil // there is a newer rotation
	}
	next, err := cluster.EncryptSecrets(*m.n.EncryptionKey, m.n.State.ClusterID, s.WithoutFormer())
	if err != nil {
		return err
	}
	err = store.ReplaceSecrets(ctx, old, next)
	if errors.Is(err, cluster.ErrConflict) {
		return nil // another node has done it
	}
	if err == nil {
		m.n.Event(api.EventSecrets, "", api.ActorPgha, "every data node uses the new passwords; the old passwords are deleted")
	}
	return err
}

// unconfirmedMembers lists the members whose confirmation is not current, with their wait reasons.
func (m *Manager) unconfirmedMembers(
	members []cluster.Member, confirmed map[string]cluster.RotationProgress, isCurrent func(cluster.RotationProgress) bool,
) (unreachable, waiting []string) {
	recent := m.n.Peers.RecentReports()
	for _, member := range members {
		if isCurrent(confirmed[member.Name]) {
			continue
		}
		r, reachable := recent[member.Name]
		if member.Name == m.n.Config.Name {
			r.Unconfirmed, reachable = m.WaitReason(), true
		}
		switch {
		case !reachable:
			unreachable = append(unreachable, member.Name)
		case r.Unconfirmed == "":
			waiting = append(waiting, member.Name)
		default:
			waiting = append(waiting, member.Name+" ("+r.Unconfirmed+")")
		}
	}
	slices.Sort(unreachable)
	slices.Sort(waiting)
	return unreachable, waiting
}

// formatBlockers describes the members that a rotation is waiting for.
func formatBlockers(unreachable, waiting []string) string {
	var parts []string
	if len(unreachable) > 0 {
		verb := "does"
		if len(unreachable) > 1 {
			verb = "do"
		}
		parts = append(parts, strings.Join(unreachable, " and ")+" "+verb+" not answer")
	}
	if len(waiting) > 0 {
		parts = append(parts, "waiting for "+strings.Join(waiting, ", "))
	}
	return strings.Join(parts, "; ")
}

// waitForConfirmations prints each confirmation and waits for all included members, or with skipUnreachable for all reachable
// ones. It returns the unreachable members.
func (m *Manager) waitForConfirmations(ctx context.Context, o *ops.Run, doneMsg string, include func(cluster.Member) bool,
	isCurrent func(cluster.RotationProgress) bool, skipUnreachable bool,
) (unreachable []string, err error) {
	done, printed := map[string]bool{}, ""
	blockers, since := "", time.Time{}
	for {
		unreachable, waiting := []string(nil), []string{"etcd"}
		if store, err := m.n.Store(); err == nil {
			callCtx, cancel := context.WithTimeout(ctx, 3*time.Second)
			nodes, _, err := store.Members(callCtx)
			var confirmed map[string]cluster.RotationProgress
			if err == nil {
				confirmed, err = store.RotationProgressByNode(callCtx)
			}
			cancel()
			if err == nil {
				nodes = slices.DeleteFunc(nodes, func(member cluster.Member) bool { return !include(member) })
				for _, member := range nodes {
					if isCurrent(confirmed[member.Name]) && !done[member.Name] {
						done[member.Name] = true
						o.Report("%s: %s", member.Name, doneMsg)
					}
				}
				unreachable, waiting = m.unconfirmedMembers(nodes, confirmed, isCurrent)
			}
		}
		if len(waiting) == 0 && (len(unreachable) == 0 || skipUnreachable) {
			return unreachable, nil
		}
		if text := formatBlockers(unreachable, waiting); text != blockers {
			blockers, since = text, time.Now()
		}
		if blockers != printed && time.Since(since) > 2*time.Second { // skip transient states
			printed = blockers
			o.Report("%s", printed)
		}
		if !poll.Sleep(ctx, 300*time.Millisecond) {
			return unreachable, &unconfirmedError{reason: blockers}
		}
	}
}

// unconfirmedError means that time ran out before every member confirmed.
type unconfirmedError struct{ reason string }

// Error implements error.
func (e *unconfirmedError) Error() string { return e.reason }

// toOperationError returns the operation's final error. After an interrupt it omits the reason for the delay.
func (e *unconfirmedError) toOperationError(ctx context.Context, advice string) error {
	if errors.Is(context.Cause(ctx), ops.ErrInterrupted) {
		return ops.ErrInterrupted
	}
	return &cluster.Error{Code: cluster.CodeUnavailable, Message: e.reason + ": " + advice}
}
