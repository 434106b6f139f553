package pgdata

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
)

// controlVersions are the values of PG_CONTROL_VERSION whose layout pgha knows: those of PostgreSQL 13 to 16, of 17, and of 18.
var controlVersions = []uint32{1300, 1700, 1800}

// checkControlVersion returns an error unless pgha knows the layout of this version of pg_control.
func checkControlVersion(version uint32) error {
	if !slices.Contains(controlVersions, version) {
		return fmt.Errorf("pg_control has the unknown version %d: the file is damaged, or its PostgreSQL needs a newer pgha", version)
	}
	return nil
}

// recoveryPoints are the WAL positions that recovery must pass.
type recoveryPoints struct {
	// Recovery reads the record at checkpoint, replays from redo on, and must reach consistent, PostgreSQL's minRecoveryPoint.
	redo, checkpoint, consistent           uint64
	checkpointTimeline, consistentTimeline uint32
	// backupStart is set if the data becomes consistent only at the end record of the base backup that began there.
	backupStart uint64
	segmentSize uint64
	// isInRecovery means that a standby runs or has crashed.
	isInRecovery bool
	// hasLabel means that redo and checkpoint come from a backup_label.
	hasLabel bool
}

// timeline returns the newest timeline that the data is known to have reached.
func (p recoveryPoints) timeline() uint32 { return max(p.checkpointTimeline, p.consistentTimeline) }

// canFollow reports whether the data has no changes that a history lacks.
func (p recoveryPoints) canFollow(h wal.History) bool {
	reached := max(p.checkpoint+1, p.consistent) // the history must include the checkpoint record, not merely end where it begins
	return h.Includes(p.timeline(), reached)
}

// readRecoveryPoints reads pg_control and any backup_label.
func readRecoveryPoints(dir string) (recoveryPoints, error) {
	// A starting server updates pg_control before it removes the label, so the label is read first.
	label, labelErr := fsx.ReadFile(filepath.Join(dir, "backup_label"))
	control, err := fsx.ReadFile(controlPath(dir))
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
	systemIDAt           = 0
	versionAt            = 8
	catalogVersionAt     = 12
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

// Values of the state, from PostgreSQL's DBState.
const (
	shutDown           = 1
	shutDownInRecovery = 2
	inArchiveRecovery  = 5
)

func controlPath(dir string) string { return filepath.Join(dir, "global", "pg_control") }

// ControlHeader is the start of pg_control, which has the same layout in every release of PostgreSQL.
type ControlHeader struct {
	SystemID uint64
	// CleanShutdown means that PostgreSQL has shut down, as a primary or as a standby, and needs no crash recovery.
	CleanShutdown bool
}

// ReadControlHeader also reads the pg_control of a release that pgha does not know. ok is false if the file is missing or unreadable,
// or if its version numbers cannot be those of any release.
func ReadControlHeader(dir string) (header ControlHeader, ok bool) {
	file, err := fsx.Open(controlPath(dir))
	if err != nil {
		return ControlHeader{}, false
	}
	defer func() { _ = file.Close() }() // it was only read
	var b [stateAt + 4]byte
	if _, err := io.ReadFull(file, b[:]); err != nil {
		return ControlHeader{}, false
	}
	order := binary.NativeEndian
	version, catalogVersion, state := order.Uint32(b[versionAt:]), order.Uint32(b[catalogVersionAt:]), order.Uint32(b[stateAt:])
	isVersion := version >= 900 && version <= 9999                                 // such as 1300
	isCatalogVersion := catalogVersion >= 200000000 && catalogVersion <= 299999999 // a date and a digit, such as 202209061
	if !isVersion || !isCatalogVersion {
		return ControlHeader{}, false
	}
	return ControlHeader{SystemID: order.Uint64(b[systemIDAt:]), CleanShutdown: state == shutDown || state == shutDownInRecovery}, true
}

// ReadSegmentSize returns the size of the WAL segments from pg_control, or 0 if that cannot be read.
func ReadSegmentSize(dir string) uint64 {
	control, _ := fsx.ReadFile(controlPath(dir))
	points, _ := parseControl(control)
	if isValid := points.segmentSize <= 1<<30 && bits.OnesCount64(points.segmentSize) == 1; !isValid {
		return 0
	}
	return points.segmentSize
}

func parseControl(b []byte) (recoveryPoints, error) {
	if len(b) < segmentSizeAt+4 {
		return recoveryPoints{}, errors.New("pg_control is truncated")
	}
	order := binary.NativeEndian
	if err := checkControlVersion(order.Uint32(b[versionAt:])); err != nil {
		return recoveryPoints{}, err
	}
	points := recoveryPoints{
		redo:               order.Uint64(b[redoAt:]),
		checkpoint:         order.Uint64(b[checkpointAt:]),
		consistent:         order.Uint64(b[consistentAt:]),
		checkpointTimeline: order.Uint32(b[checkpointTimelineAt:]),
		consistentTimeline: order.Uint32(b[consistentTimelineAt:]),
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
	start, _, _ := strings.Cut(field("START WAL LOCATION"), " ") // the name of the segment follows
	redo, redoErr := wal.ParseLSN(start)
	checkpoint, checkpointErr := wal.ParseLSN(field("CHECKPOINT LOCATION"))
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
