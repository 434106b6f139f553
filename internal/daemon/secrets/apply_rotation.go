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
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/programs"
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
func (n *Manager) ReadRotationState(ctx context.Context, store *cluster.Reader, w *node.World) (err error) {
	if w.CA, _, err = store.CAState(ctx, n.EncryptionKey); err != nil {
		return err
	}
	if n.EncryptionKey != nil {
		cert, err := store.ServerCert(ctx, *n.EncryptionKey)
		if err != nil {
			return err
		}
		n.server.stored.Store(&cert)
	}
	w.Applied, err = store.RotationProgressByNode(ctx)
	return err
}

func (n *Manager) caStepFile() string { return filepath.Join(n.Paths.PKI(), "ca.step") }

// appliedCAStep returns the last CA rotation step that this node applied.
func (n *Manager) appliedCAStep() (int64, error) {
	data, err := os.ReadFile(n.caStepFile())
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read step of the CA: %w", err)
	}
	step, err := strconv.ParseInt(string(bytes.TrimSpace(data)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read step of the CA: %s is damaged: %w", n.caStepFile(), err)
	}
	return step, nil
}

// ApplyCA updates the local CA files to the cluster's CA state. The processes load them through ConfirmRotation and certificate renewal.
func (n *Manager) ApplyCA(w node.World) error {
	if w.CA == nil {
		return n.writePostgresTrust(nil)
	}
	last, err := n.appliedCAStep()
	if err != nil {
		return err
	}
	if w.CA.Step < last {
		// Any node that can write to etcd, even a witness, could otherwise restore a deliberately distrusted CA.
		return fmt.Errorf("etcd holds CA rotation step %d, but this node already applied step %d and keeps its CAs: "+
			"if etcd was restored from an old snapshot, rotate the CA again (pgha rotate ca)", w.CA.Step, last)
	}
	if n.EncryptionKey != nil {
		// Write the key before the certificate. A node that stops in between cannot sign, and resumes here.
		if old, err := os.ReadFile(n.Paths.SealedCAKey()); err != nil || !bytes.Equal(old, w.CA.Keys[0]) {
			if err := fsx.WriteFile(n.Paths.SealedCAKey(), w.CA.Keys[0], 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
				return fmt.Errorf("write CA key: %w", err)
			}
		}
	}
	trust := w.CA.TrustPEM()
	if n.EncryptionKey == nil {
		// A data node reissues its own certificates in this same pass, but a witness needs a trusted certificate to request a new one.
		if err := n.checkOwnCertsTrusted(w.CA); err != nil {
			return err
		}
	}
	if old, err := os.ReadFile(n.PKI.CAPath()); err != nil || !bytes.Equal(old, trust) {
		if err := n.PKI.WriteCA(trust); err != nil {
			return err
		}
		n.Log.Info("CA certificates replaced", "step", w.CA.Step, "phase", string(w.CA.Phase))
	}
	if err := n.writePostgresTrust(w.CA); err != nil {
		return err
	}
	if w.CA.Step == last {
		return nil
	}
	return fsx.WriteFile(n.caStepFile(), fmt.Appendln(nil, w.CA.Step), 0o600, fsx.KeepOwner, fsx.KeepOwner)
}

// checkOwnCertsTrusted rejects a state that distrusts this node's own certificates, with which it could never start again.
func (n *Manager) checkOwnCertsTrusted(s *cluster.CAState) error {
	for _, r := range n.Config.Role.Roles() {
		b, err := n.PKI.Bundle(r)
		if err != nil {
			return fmt.Errorf("check certificate %s before the trusted CAs change: %w", r, err)
		}
		// The bundle includes its issuing CA.
		if !pki.SameTrust(b.CAPEM, s.Certs[0]) && (len(s.Certs) < 2 || !pki.SameTrust(b.CAPEM, s.Certs[1])) {
			issuer, _ := pki.Fingerprint(b.CAPEM) // already parsed once
			return fmt.Errorf("CA rotation step %d does not trust the CA %s, which signed this node's certificate %s, "+
				"so this node keeps its CAs: if it can no longer connect to the others, "+
				"run pgha member replace %s on a data node and follow the instructions",
				s.Step, issuer, r, n.Config.Name)
		}
	}
	return nil
}

// ConfirmRotation records in etcd that every local component uses the current secrets and CAs. Until that is true, it sets the
// wait reason.
func (n *Manager) ConfirmRotation(ctx context.Context, w node.World) error {
	want := w.Applied[n.Config.Name]
	if w.CA != nil {
		want.CA = w.CA.Step
	}
	if w.Secrets != nil {
		want.Secrets = w.Secrets.Generation
	}
	if w.ViewFresh && want != w.Applied[n.Config.Name] {
		reason, err := n.applyPending(ctx, w)
		n.setWaitReason(reason)
		if err != nil || reason != "" {
			return err
		}
		store, err := n.Store()
		if err != nil {
			return nil // the next pass retries
		}
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return store.PutRotationProgress(ctx, n.Config.Name, want)
	}
	n.setWaitReason("")
	return n.dropOldPasswords(ctx, w)
}

// WaitReason returns why this node has not yet confirmed a rotation, or "".
func (n *Manager) WaitReason() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.rotation.waitReason
}

func (n *Manager) setWaitReason(reason string) {
	n.mu.Lock()
	n.rotation.waitReason = reason
	n.mu.Unlock()
}

// applyPending runs the remaining local steps of a rotation. It returns why it must wait, or "" when done.
func (n *Manager) applyPending(ctx context.Context, w node.World) (string, error) {
	if w.CA != nil && w.Applied[n.Config.Name].CA != w.CA.Step {
		if last, err := n.appliedCAStep(); err != nil || last < w.CA.Step {
			return "it has not applied the CA certificates (see its problems)", err
		}
		due, err := n.dueCertificates(w, time.Now())
		if err != nil || len(due) > 0 {
			return "its certificates are being reissued", err
		}
		if n.Config.Role == cluster.RoleData {
			if reason, err := n.reloadTrust(ctx, w); err != nil || reason != "" {
				return reason, err
			}
		}
		if reason := n.host.EtcdTrustMismatch(); reason != "" {
			return reason, nil
		}
	}
	if w.Secrets != nil && w.Applied[n.Config.Name].Secrets != w.Secrets.Generation {
		return n.checkPatroniPassword(ctx, w)
	}
	return "", nil
}

// reloadTrust makes the child processes reload certificates and CAs, once per step.
func (n *Manager) reloadTrust(ctx context.Context, w node.World) (string, error) {
	if n.rotation.step != w.CA.Step || n.rotation.loaded == nil {
		n.rotation.step, n.rotation.loaded = w.CA.Step, map[string]bool{}
	}
	once := func(component string, f func() error) error {
		if n.rotation.loaded[component] {
			return nil
		}
		if err := f(); err != nil {
			return fmt.Errorf("load CA certificates into %s: %w", component, err)
		}
		n.rotation.loaded[component] = true
		return nil
	}
	err := errors.Join(
		once("PostgreSQL", func() error { return n.host.Programs.ReloadPostgres(ctx) }),
		once("HAProxy", func() error {
			if n.host.Programs.HAProxy.Status().State != supervisor.Running {
				return nil // it reads the files when it starts
			}
			// Not through the runtime socket: HAProxy 2.6 crashes when a certificate
			// and a CA file are both replaced there. Sessions stay with the old worker.
			return n.host.Programs.ReloadHAProxy(ctx)
		}),
		// Patroni's API reloads the CAs only when its certificate changes.
		once("Patroni", func() error {
			return n.reissue(ctx, w, map[pki.Role]string{pki.RolePatroni: "the trusted CAs have changed"})
		}),
	)
	if err != nil {
		return "its services are loading the CA certificates", err
	}
	if !n.isPatroniCertCurrent(ctx) {
		return "its Patroni has not loaded the CA certificates yet", nil
	}
	return "", nil
}

// isPatroniCertCurrent reports whether Patroni's API, if it runs, serves the certificate that is on disk.
func (n *Manager) isPatroniCertCurrent(ctx context.Context) bool {
	if n.host.Programs.Patroni.Status().State != supervisor.Running {
		return true // it reads the files when it starts
	}
	b, err := n.PKI.Bundle(pki.RolePatroni)
	if err != nil {
		return false
	}
	conn, err := n.Certs.DialTLS(node.PeerTimeout, nil)(ctx, "tcp", netip.AddrPortFrom(n.Config.Address, n.Config.Ports.Patroni).String())
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	t, ok := conn.(*tls.Conn)
	return ok && t.ConnectionState().PeerCertificates[0].Equal(b.Leaf)
}

// checkPatroniPassword returns "" if Patroni accepts the current password, or else the reason to wait.
func (n *Manager) checkPatroniPassword(ctx context.Context, w node.World) (string, error) {
	if n.host.Programs.Patroni.Status().State != supervisor.Running {
		return "", nil // its configuration is written before it starts
	}
	ctx, cancel := context.WithTimeout(ctx, node.PeerTimeout)
	defer cancel()
	url := "https://" + netip.AddrPortFrom(n.Config.Address, n.Config.Ports.Patroni).String()
	err := patroni.NewClient(url, n.Certs.ClientConfig(nil), cluster.PatroniRESTUser, w.Secrets.PatroniREST).CheckPassword(ctx)
	var status *patroni.StatusError
	switch {
	case err == nil:
		return "", nil
	case errors.As(err, &status) && status.Code == http.StatusUnauthorized:
		// The last reload may have come too early, so repeat it.
		return "its Patroni has not loaded the new password yet", programs.SignalIfRunning(n.host.Programs.Patroni, syscall.SIGHUP)
	}
	return "its Patroni does not answer", nil
}

// dropOldPasswords deletes the previous passwords once every data node has confirmed the current ones. Any data node may do so.
func (n *Manager) dropOldPasswords(ctx context.Context, w node.World) error {
	if w.Secrets == nil || len(w.Secrets.FormerPasswords()) == 0 || !w.ViewFresh {
		return nil
	}
	for _, m := range w.Members {
		if m.Role == cluster.RoleData && w.Applied[m.Name].Secrets != w.Secrets.Generation {
			return nil
		}
	}
	store, err := n.Store()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	old, err := store.EncryptedSecrets(ctx)
	if err != nil {
		return err
	}
	s, err := cluster.DecryptSecrets(*n.EncryptionKey, n.State.ClusterID, old)
	if err != nil {
		return err
	}
	if s.Generation != w.Secrets.Generation {
		return nil // there is a newer rotation
	}
	next, err := cluster.EncryptSecrets(*n.EncryptionKey, n.State.ClusterID, s.WithoutFormer())
	if err != nil {
		return err
	}
	err = store.ReplaceSecrets(ctx, old, next)
	if errors.Is(err, cluster.ErrConflict) {
		return nil // another node has done it
	}
	if err == nil {
		n.Event(api.EventSecrets, "", api.ActorPgha, "every data node uses the new passwords; the old passwords are deleted")
	}
	return err
}

// unconfirmedMembers lists the members whose confirmation is not current, with their wait reasons.
func (n *Manager) unconfirmedMembers(
	members []cluster.Member, confirmed map[string]cluster.RotationProgress, isCurrent func(cluster.RotationProgress) bool,
) (unreachable, waiting []string) {
	recent := n.Peers.RecentReports()
	for _, m := range members {
		if isCurrent(confirmed[m.Name]) {
			continue
		}
		r, reachable := recent[m.Name]
		if m.Name == n.Config.Name {
			r.Unconfirmed, reachable = n.WaitReason(), true
		}
		switch {
		case !reachable:
			unreachable = append(unreachable, m.Name)
		case r.Unconfirmed == "":
			waiting = append(waiting, m.Name)
		default:
			waiting = append(waiting, m.Name+" ("+r.Unconfirmed+")")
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
func (n *Manager) waitForConfirmations(ctx context.Context, o *ops.Run, doneMsg string, include func(cluster.Member) bool,
	isCurrent func(cluster.RotationProgress) bool, skipUnreachable bool,
) (unreachable []string, err error) {
	done, printed := map[string]bool{}, ""
	blockers, since := "", time.Time{}
	for {
		unreachable, waiting := []string(nil), []string{"etcd"}
		if store, err := n.Store(); err == nil {
			callCtx, cancel := context.WithTimeout(ctx, 3*time.Second)
			nodes, _, err := store.Members(callCtx)
			var confirmed map[string]cluster.RotationProgress
			if err == nil {
				confirmed, err = store.RotationProgressByNode(callCtx)
			}
			cancel()
			if err == nil {
				nodes = slices.DeleteFunc(nodes, func(m cluster.Member) bool { return !include(m) })
				for _, m := range nodes {
					if isCurrent(confirmed[m.Name]) && !done[m.Name] {
						done[m.Name] = true
						o.Report("%s: %s", m.Name, doneMsg)
					}
				}
				unreachable, waiting = n.unconfirmedMembers(nodes, confirmed, isCurrent)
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
