package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"pgha/internal/base/azure"
	"pgha/internal/base/fsx"
)

// Both are fractions of a SAS's lifetime: an hour and a day of 6 days. Early renewal leaves a long backup nearly the whole
// lifetime, because a running pgBackRest does not read its configuration again.
const renewalDivisor, warningDivisor = 144, 6

// The delays after a failed request, with and without a valid SAS.
const sasRetryDelay, urgentSASRetryDelay = time.Minute, 5 * time.Second

// missingSAS is configured until the node has a SAS. Archiving then fails and PostgreSQL retains the WAL; an outdated
// configuration would send the WAL to a former repository.
const missingSAS = "sr=c&sig=not-yet-issued"

// sasState is this node's SAS for one scope. The SAS is never sent to etcd or to another node.
type sasState struct {
	Scope sasScope  `json:"scope"`
	SAS   azure.SAS `json:"sas"`

	failure  error // of the last request
	failedAt time.Time
}

func (s sasState) isOlderThan(divisor time.Duration, now time.Time) bool {
	return now.Before(s.SAS.Issued) || now.Sub(s.SAS.Issued) >= s.SAS.Expires.Sub(s.SAS.Issued)/divisor
}

func (s sasState) isDue(now time.Time) bool {
	delay := sasRetryDelay
	if !now.Before(s.SAS.Expires) {
		delay = urgentSASRetryDelay
	}
	return s.Scope.Key.IsIdentity() && s.isOlderThan(renewalDivisor, now) && now.Sub(s.failedAt) >= delay
}

// problem returns an error if renewal has failed for long, or has left the node without a valid SAS.
func (s sasState) problem(now time.Time) error {
	switch {
	case s.failure == nil || !s.isOlderThan(warningDivisor, now):
		return nil
	case now.Before(s.SAS.Expires):
		return fmt.Errorf("the SAS for the repository expires at %s UTC and cannot be renewed: %w",
			s.SAS.Expires.UTC().Format(time.DateTime), s.failure)
	}
	return fmt.Errorf("this node has no valid SAS and cannot use the repository: %w", s.failure)
}

// sasCache holds the SAS of the current repository, of former repositories, and of a repository under test.
type sasCache struct {
	mu       sync.Mutex
	states   map[sasScope]sasState
	renewing atomic.Bool
}

// sasFile keeps the current repository's SAS across a reboot, after which the metadata service may be unavailable.
func (m *Manager) sasFile() string { return filepath.Join(m.n.Paths.Backup(), "sas.json") }

func (m *Manager) cachedSAS(scope sasScope) sasState {
	m.sas.mu.Lock()
	defer m.sas.mu.Unlock()
	if m.sas.states == nil {
		m.sas.states = map[sasScope]sasState{}
		var saved sasState
		if fsx.ReadJSON(m.sasFile(), &saved) == nil { // the next renewal replaces a damaged file
			m.sas.states[saved.Scope] = saved
		}
	}
	s := m.sas.states[scope]
	s.Scope = scope
	return s
}

// renewSAS requests a new SAS. After a failure, the previous SAS stays in use.
func (m *Manager) renewSAS(ctx context.Context, scope sasScope) error {
	sas, err := scope.request(ctx, m.n.Paths.Etc)
	s := sasState{Scope: scope, SAS: sas}
	if before := m.cachedSAS(scope); err != nil {
		if before.failure == nil {
			m.n.Log.Warn("cannot obtain a SAS with the managed identity", "repository", scope.Store, "err", err)
		}
		s.SAS, s.failure, s.failedAt = before.SAS, err, time.Now()
	}
	m.sas.mu.Lock()
	defer m.sas.mu.Unlock()
	m.sas.states[scope] = s
	return err
}

// reconcileSAS saves the current repository's SAS and starts a renewal if one is due. A reconcile pass never waits for Azure.
func (m *Manager) reconcileSAS(ctx context.Context, v storedSettings) error {
	if !v.On || !v.Secrets.Key.IsIdentity() {
		return os.RemoveAll(m.sasFile())
	}
	s := m.cachedSAS(v.sasScope())
	if s.isDue(time.Now()) && m.sas.renewing.CompareAndSwap(false, true) {
		go func() {
			defer m.sas.renewing.Store(false)
			_ = m.renewSAS(ctx, s.Scope) // the next pass reports a failure
			m.n.Wake()
		}()
	}
	if err := s.problem(time.Now()); err != nil {
		return err
	}
	if err := m.makeDirs(); err != nil {
		return err
	}
	data, _ := json.Marshal(s) // cannot fail
	return m.writeIfChanged(m.sasFile(), string(data), 0o600)
}
