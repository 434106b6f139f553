package repository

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
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// With a managed identity, each node obtains a shared access signature (SAS) from Azure, which pgBackRest uses as its access key.

const sasRequestTimeout = 20 * time.Second

// SASScope is the repository and the managed identity for which a SAS is issued.
type SASScope struct {
	Store string         `json:"store"`
	Key   pgbackrest.Key `json:"key"`
	CA    string         `json:"ca,omitempty"`
}

// NewSASScope returns the scope of a repository's URL and secrets.
func NewSASScope(store string, secrets settings.Secrets) SASScope {
	return SASScope{Store: store, Key: secrets.Key, CA: secrets.CA}
}

func sasScopeOf(s settings.Stored) SASScope {
	return NewSASScope(s.Settings.Store, s.Secrets)
}

// Request obtains a new SAS from Azure. configDir is pgha's configuration directory.
func (s SASScope) Request(ctx context.Context, configDir string) (azure.SAS, error) {
	store, err := pgbackrest.ParseStore(s.Store)
	if err != nil {
		return azure.SAS{}, err
	}
	metadata, err := azure.FindMetadata(configDir)
	if err != nil {
		return azure.SAS{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, sasRequestTimeout)
	defer cancel()
	container := store.Container()
	container.CA = store.TrustedCA(s.CA)
	return metadata.NewSAS(ctx, s.Key.ClientID(), container)
}

// The ages of a SAS, as fractions of its lifetime of 6 days.
const (
	// renewalDivisor renews it after an hour. That leaves a long backup nearly the whole lifetime, because a running pgBackRest does
	// not read its configuration again.
	renewalDivisor = 144
	// warningDivisor reports failed renewals after a day.
	warningDivisor = 6
)

// The delays after a failed request, with and without a valid SAS.
const sasRetryDelay, urgentSASRetryDelay = time.Minute, 5 * time.Second

// missingSAS is configured until the node has a SAS. Archiving then fails and PostgreSQL retains the WAL; an outdated
// configuration would send the WAL to a former repository.
const missingSAS = "sr=c&sig=not-yet-issued"

// sasState is this node's SAS for one scope. The SAS is never sent to etcd or to another node.
type sasState struct {
	Scope SASScope  `json:"scope"`
	SAS   azure.SAS `json:"sas"`

	failure  error // of the last request
	failedAt time.Time
}

// isOlderThan reports whether 1/divisor of the lifetime has passed. It also holds without a SAS.
func (s sasState) isOlderThan(divisor time.Duration, now time.Time) bool {
	clockWasSetBack := now.Before(s.SAS.Issued)
	lifetime := s.SAS.Expires.Sub(s.SAS.Issued)
	return clockWasSetBack || now.Sub(s.SAS.Issued) >= lifetime/divisor
}

// isDue reports whether to request a new SAS now.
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
	states   map[SASScope]sasState
	renewing atomic.Bool
}

// sasFile keeps the current repository's SAS across a reboot, after which the metadata service may be unavailable.
func (a *Access) sasFile() string { return filepath.Join(a.n.Paths.Backup(), "sas.json") }

// cachedSAS returns the state of a scope, which may have no SAS yet. The first call reads the saved SAS.
func (a *Access) cachedSAS(scope SASScope) sasState {
	a.sas.mu.Lock()
	defer a.sas.mu.Unlock()
	if a.sas.states == nil {
		a.sas.states = map[SASScope]sasState{}
		var saved sasState
		if fsx.ReadJSON(a.sasFile(), &saved) == nil { // the next renewal replaces a damaged file
			a.sas.states[saved.Scope] = saved
		}
	}
	s := a.sas.states[scope]
	s.Scope = scope
	return s
}

// RenewSAS requests a new SAS. After a failure, the previous SAS stays in use.
func (a *Access) RenewSAS(ctx context.Context, scope SASScope) error {
	sas, err := scope.Request(ctx, a.n.Paths.Etc)
	s := sasState{Scope: scope, SAS: sas}
	before := a.cachedSAS(scope) // also creates the map
	if err != nil {
		if before.failure == nil {
			a.n.Log.Warn("cannot obtain a SAS with the managed identity", "repository", scope.Store, "err", err)
		}
		s.SAS, s.failure, s.failedAt = before.SAS, err, time.Now()
	}
	a.sas.mu.Lock()
	defer a.sas.mu.Unlock()
	a.sas.states[scope] = s
	return err
}

// renewSASIfDue renews the SAS of v's repository, if that uses a managed identity. A failure is only logged, because the previous SAS
// may still be valid.
func (a *Access) renewSASIfDue(ctx context.Context, v settings.Stored) {
	if v.Secrets.Key.IsIdentity() && a.cachedSAS(sasScopeOf(v)).isDue(time.Now()) {
		_ = a.RenewSAS(ctx, sasScopeOf(v))
	}
}

// ReconcileSAS saves the current repository's SAS and starts a renewal if one is due. A reconcile pass never waits for Azure.
func (a *Access) ReconcileSAS(ctx context.Context, v settings.Stored) error {
	if !v.On || !v.Secrets.Key.IsIdentity() {
		return os.RemoveAll(a.sasFile())
	}
	s := a.cachedSAS(sasScopeOf(v))
	if s.isDue(time.Now()) && a.sas.renewing.CompareAndSwap(false, true) {
		go func() {
			defer a.sas.renewing.Store(false)
			_ = a.RenewSAS(ctx, s.Scope) // the next pass reports a failure
			a.n.Wake()
		}()
	}
	if err := s.problem(time.Now()); err != nil {
		return err
	}
	if err := a.MakeDirs(); err != nil {
		return err
	}
	data, _ := json.Marshal(s) // cannot fail
	return a.writeIfChanged(a.sasFile(), string(data), 0o600)
}
