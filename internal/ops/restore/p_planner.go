package restore

import (
	"context"

	"pgha/internal/base/age"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
)

// Restores is what planning needs to know of the cluster's in-place restores.
type Restores interface {
	// Forks returns the timeline switches of earlier restores, oldest first.
	Forks() []timelineFork
	// SegmentSize returns the WAL segment size that a running restore has recorded, or 0.
	SegmentSize() uint64
}

// Sources are what a [Planner] reads.
type Sources struct {
	// Current returns the client of the repositories that receive WAL, or nil while backups are off.
	Current func() Repository
	// Former returns clients of the repositories that no longer receive WAL, newest first. It may be nil.
	Former   func() []Repository
	Restores Restores
	Disk     *Disk
}

// Planner plans recoveries on a node of a running cluster.
type Planner struct {
	n        *node.Node
	sources  Sources
	misdated *ops.StoredState[misdatedPeriods]
}

// NewPlanner returns a node's Planner.
func NewPlanner(n *node.Node, sources Sources) *Planner {
	return &Planner{n: n, sources: sources, misdated: ops.NewStoredState[misdatedPeriods](n, keyMisdated, "the primary's clock")}
}

// HasRepository reports whether backups are on.
func (p *Planner) HasRepository() bool { return p.sources.Current() != nil }

// repository returns the repository client, or fails if backups are off.
func (p *Planner) repository() (Repository, error) {
	if e := p.sources.Current(); e != nil {
		return e, nil
	}
	return nil, cluster.Errorf(cluster.CodeConflict, "backups are off on %s", p.n.Config.Name)
}

func (p *Planner) formerRepositories() []Repository {
	if p.sources.Former == nil {
		return nil
	}
	return p.sources.Former()
}

func (p *Planner) newSelector(ctx context.Context) selector {
	s := selector{major: p.n.Config.PGMajor(), config: p.n.Paths.BackupConf(), clock: p.n.Clock()}
	s.majorChanged = age.Credible(p.n.World().MajorChangedAt, correctedNow(p.n))
	s.segmentSize = p.segmentSize(ctx)
	s.evidence, s.recorder = integrity.BackupEvidence(p.n.World()), p.recordEvidence
	return s
}

// segmentSize returns 0 if only the repository knows the size.
func (p *Planner) segmentSize(ctx context.Context) uint64 {
	if size := p.sources.Restores.SegmentSize(); size > 0 {
		return size // an overwrite may be in progress
	}
	control, _ := p.sources.Disk.readControl(ctx) // zero after an error
	return control.SegmentSize
}

// recordEvidence is the [recorder] of a cluster.
func (p *Planner) recordEvidence(ctx context.Context, found pgbackrest.Evidence) {
	if err := integrity.RecordEvidence(ctx, p.n, found.Dated(correctedNow(p.n))); err != nil {
		p.n.Log.Warn("cannot store the evidence about backups", "err", err)
	}
}
