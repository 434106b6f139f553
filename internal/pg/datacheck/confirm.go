package datacheck

import (
	"context"
	"errors"
	"slices"
)

// confirm turns the suspicions that outlast a checkpoint into findings.
func (s *scanner) confirm(ctx context.Context) error {
	defer func() { s.invalid, s.losses = nil, nil }()
	err := checkpointToConfirm(ctx, s.Copies, s.Spread)
	if errors.Is(err, ErrCheckpoint) {
		return s.confirmMissingFiles(ctx, err)
	}
	if err != nil {
		return err
	}
	if err := s.confirmLosses(ctx); err != nil {
		return err
	}
	return s.confirmInvalid(ctx)
}

func checkpointToConfirm(ctx context.Context, copies []Copy, spread bool) error {
	if spread {
		return checkpointAll(ctx, copies, writeSpreadCheckpoint)
	}
	return Checkpoint(ctx, copies)
}

// confirmMissingFiles needs no checkpoint: a server that knew a relation before and after its file was missing has lost that file.
// It returns failure if a copy remains both suspected and without a finding, because that copy must not pass for intact.
func (s *scanner) confirmMissingFiles(ctx context.Context, failure error) error {
	suspects := slices.Clone(s.invalid)
	for i, l := range s.losses {
		suspects = append(suspects, l.findings...)
		s.losses[i].findings = slices.DeleteFunc(l.findings, func(f Finding) bool { return f.Fault != MissingFile })
	}
	if err := s.confirmLosses(ctx); err != nil {
		return err
	}
	if slices.ContainsFunc(suspects, func(f Finding) bool { return len(s.found[f.Node]) == 0 }) {
		return failure
	}
	return nil
}

func (s *scanner) confirmLosses(ctx context.Context) error {
	var onOthers []Finding
	for _, l := range s.losses {
		confirmed, err := l.check(ctx, s.Paced)
		if err != nil {
			return err
		}
		if l.lacks.Name == s.Self.Name {
			s.found.Add(confirmed...)
		} else {
			onOthers = append(onOthers, confirmed...)
		}
	}
	self := longerCopy{name: s.Self.Name, dataDir: s.DataDir, tablespaceDir: s.server.tablespaceDir, server: s.Self}
	attributed, err := self.attribute(ctx, onOthers)
	s.found.Add(attributed...)
	return err
}

func (s *scanner) confirmInvalid(ctx context.Context) error {
	// An invalid page needs no name to be damage: even in an orphaned file, it makes every pg_basebackup fail.
	relations, unidentified := Identify(ctx, s.invalid, append(s.others(), s.Self)...)
	for _, suspect := range s.invalid {
		if !s.found.wants(suspect) {
			continue
		}
		f, _ := parseRelationFile(suspect.File)
		isOrphan := unidentified == nil && f.database != 0 && !relations[f.path].isReplicated
		if suspect.Fault == InvalidFilenodeMap && isOrphan { // a crash during CREATE DATABASE can leave it, and nothing reads it
			continue
		}
		damage, _, err := s.readFile(ctx, f)
		if err != nil {
			return err
		}
		if damage != nil {
			damage.Relation = relations[f.path]
			s.found.Add(*damage)
		}
	}
	return nil
}
