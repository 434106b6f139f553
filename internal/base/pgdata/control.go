package pgdata

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
)

// controlVersions are the values of PG_CONTROL_VERSION whose layout pgha knows: those of PostgreSQL 13 to 16, of 17, and of 18.
var controlVersions = []uint32{1300, 1700, 1800}

// CheckControlVersion returns an error unless pgha knows the layout of this version of pg_control.
func CheckControlVersion(version uint32) error {
	if !slices.Contains(controlVersions, version) {
		return fmt.Errorf("pg_control has the unknown version %d: the file is damaged, or its PostgreSQL needs a newer pgha", version)
	}
	return nil
}

// recoveryPoints are the WAL positions that recovery must pass.
type recoveryPoints struct {
	redo, checkpoint, consistent           uint64
	checkpointTimeline, consistentTimeline int
	// backupStart is set if the data becomes consistent only at the end record of the base backup that began there.
	backupStart uint64
	segmentSize uint64
	// isInRecovery means that a standby runs or has crashed.
	isInRecovery, hasLabel bool
}

// timeline returns the newest timeline that the data is known to have reached.
func (p recoveryPoints) timeline() int { return max(p.checkpointTimeline, p.consistentTimeline) }

// canFollow reports whether the data has no changes that a history lacks.
func (p recoveryPoints) canFollow(h timelineHistory) bool {
	return h.includes(p.timeline(), max(p.checkpoint+1, p.consistent))
}

// readRecoveryPoints reads pg_control and any backup_label.
func readRecoveryPoints(dir string) (recoveryPoints, error) {
	// A starting server updates pg_control before it removes the label, so the label is read first.
	label, labelErr := fsx.ReadFile(filepath.Join(dir, "backup_label"))
	control, err := fsx.ReadFile(filepath.Join(dir, "global", "pg_control"))
	if err != nil {
		return recoveryPoints{}, fmt.Errorf("read pg_control: %w", err)
	}
	points, err := parseControl(control)
	if err != nil || errors.Is(labelErr, fs.ErrNotExist) {
		return points, err
	}
	if labelErr != nil {
		return points, fmt.Errorf("read backup_label: %w", labelErr)
	}
	return points.withLabel(string(label))
}

// Offsets in PostgreSQL's ControlFileData.
const (
	versionAt            = 8
	stateAt              = 16
	checkpointAt         = 32
	redoAt               = 40
	checkpointTimelineAt = 48
	consistentAt         = 136
	consistentTimelineAt = 144
	backupStartAt        = 152
	backupEndAt          = 160
	backupEndRequiredAt  = 168
	segmentSizeAt        = 228
)

// inArchiveRecovery is DB_IN_ARCHIVE_RECOVERY, a value of the state.
const inArchiveRecovery = 5

func parseControl(b []byte) (recoveryPoints, error) {
	if len(b) < segmentSizeAt+4 {
		return recoveryPoints{}, errors.New("pg_control is truncated")
	}
	order := binary.NativeEndian
	if err := CheckControlVersion(order.Uint32(b[versionAt:])); err != nil {
		return recoveryPoints{}, err
	}
	points := recoveryPoints{
		redo:               order.Uint64(b[redoAt:]),
		checkpoint:         order.Uint64(b[checkpointAt:]),
		consistent:         order.Uint64(b[consistentAt:]),
		checkpointTimeline: int(order.Uint32(b[checkpointTimelineAt:])),
		consistentTimeline: int(order.Uint32(b[consistentTimelineAt:])),
		segmentSize:        uint64(order.Uint32(b[segmentSizeAt:])),
		isInRecovery:       order.Uint32(b[stateAt:]) == inArchiveRecovery,
	}
	if b[backupEndRequiredAt] != 0 && order.Uint64(b[backupEndAt:]) == 0 {
		points.backupStart = order.Uint64(b[backupStartAt:])
	}
	return points, nil
}

// withLabel applies a backup_label. After a base backup or a rewind, recovery starts at the label's checkpoint.
func (p recoveryPoints) withLabel(label string) (recoveryPoints, error) {
	field := func(name string) string {
		_, rest, _ := strings.Cut("\n"+label, "\n"+name+": ")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	redo, redoErr := ParseLSN(field("START WAL LOCATION"))
	checkpoint, checkpointErr := ParseLSN(field("CHECKPOINT LOCATION"))
	if redoErr != nil || checkpointErr != nil || checkpoint == 0 {
		return p, errors.New("backup_label is damaged")
	}
	p.redo, p.checkpoint = redo, checkpoint
	p.hasLabel = true
	if field("BACKUP METHOD") == "streamed" && field("BACKUP FROM") != "standby" { // a standby writes no end record
		p.backupStart = redo
	}
	return p, nil
}
