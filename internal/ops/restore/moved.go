package restore

import (
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/freshhost"
	"pgha/internal/ops/restore/target"
)

// Names that have moved to subpackages.
type (
	// FreshHost has moved.
	FreshHost = freshhost.FreshHost
	// Source has moved.
	Source = freshhost.Source
	// ResumableError has moved.
	ResumableError = freshhost.ResumableError
	// Workspace has moved.
	Workspace = engine.Workspace
)

// Functions that have moved to subpackages.
var (
	Resumable           = freshhost.Resumable
	WithoutJobLibraries = engine.WithoutJobLibraries
	ParseStoreTime      = target.ParseStoreTime
)
