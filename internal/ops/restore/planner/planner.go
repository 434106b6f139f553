package planner

import (
	"context"

	"pgha/internal/base/age"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/pgbackrest"
)

// Restores is what planning needs to know of the cluster's in-place restores.
type Restores interface {
	// Forks returns the timeline switches of earlier restores, oldest first.
	Forks() []selection.Fork
	// SegmentSize returns the WAL segment size that a running restore has recorded, or 0.
	SegmentSize() uint64
}

// Sources are what a [Planner] reads.
type Sources struct {
	// Current returns the client of the repositories that receive WAL, or nil while backups are off.
	Current func() selection.Repository
	// Former returns clients of the repositories that no longer receive WAL, newest first. It may be nil.
	Former func() []selection.Repository
	// Continued returns the last of these together with the WAL of the present one, or nil. It may be nil itself.
	Continued func() selection.Repository
	Restores  Restores
	Disk      *worker.Disk
}

// Planner plans recoveries on a node of a running cluster.
type Planner struct {
	n        *node.Node
	sources  Sources
	misdated *ops.StoredState[misdatedPeriods]
}

// New returns a node's Planner.
func New(n *node.Node, sources Sources) *Planner {
	return &Planner{n: n, sources: sources, misdated: ops.NewStoredState[misdatedPeriods](n, KeyMisdated, "the primary's clock")}
}

// HasRepository reports whether backups are on.
func (p *Planner) HasRepository() bool { return p.sources.Current() != nil }

// Repository returns the repository client, or fails if backups are off.
func (p *Planner) Repository() (selection.Repository, error) {
	if e := p.sources.Current(); e != nil {
		return e, nil
	}
	return nil, cluster.Errorf(cluster.CodeConflict, "backups are off on %s: turn them on with pgha backup on", p.n.Config.Name)
}

// FormerRepositories returns clients of the repositories that no longer receive WAL, newest first.
func (p *Planner) FormerRepositories() []selection.Repository {
	if p.sources.Former == nil {
		return nil
	}
	return p.sources.Former()
}

// NewSelector returns a selector with this node's PostgreSQL version, segment size, clock and evidence of damage.
func (p *Planner) NewSelector(ctx context.Context) selection.Selector {
	s := selection.Selector{Major: p.n.Config.PGMajor(), Config: p.n.Paths.BackupConf(), Clock: p.n.Clock()}
	s.MajorChanged = age.Credible(p.n.World().MajorChangedAt, worker.Now(p.n))
	s.SegmentSize = p.segmentSize(ctx)
	s.Evidence, s.Recorder = integrity.BackupEvidence(p.n.World()), p.RecordEvidence
	return s
}

// segmentSize returns 0 if only the repository knows the size.
func (p *Planner) segmentSize(ctx context.Context) uint64 {
	if size := p.sources.Restores.SegmentSize(); size > 0 {
		return size // an overwrite may be in progress
	}
	control, _ := p.sources.Disk.ReadControl(ctx) // zero after an error
	return control.SegmentSize
}

// RecordEvidence is the [selection.Recorder] of a cluster.
func (p *Planner) RecordEvidence(ctx context.Context, found pgbackrest.Evidence) {
	if err := integrity.RecordEvidence(ctx, p.n, found.Dated(worker.Now(p.n))); err != nil {
		p.n.Log.Warn("cannot store the evidence about backups", "err", err)
	}
}
