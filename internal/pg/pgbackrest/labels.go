package pgbackrest

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"os"
	"regexp"
	"strings"
	"time"

	"pgha/internal/base/fsx"
)

// A backup's label is its start in pgBackRest's time zone, and must sort after every label that the repository has ever had. A label from
// a zone east of UTC, or from a fast clock, would block backups until its time has come, even after its backup was deleted. pgBackRest
// then runs in a zone that is just far enough ahead. The zone affects only the label, not the backup's dates.

const labelLayout = "20060102-150405"

// labelConflictRE captures the refused label and the latest label.
var labelConflictRE = regexp.MustCompile(`label '([^']+)' is not later than latest backup label '([^']+)'`)

// labelDeficit returns how much later a label must be than the one that err refuses, or 0 for another error.
func labelDeficit(err error) time.Duration {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return 0
	}
	match := labelConflictRE.FindStringSubmatch(e.Output)
	if match == nil {
		return 0
	}
	// An incremental backup's label is that of its full backup, followed by its own date, which may be the earlier one.
	refusedDates, latestDates := strings.Split(match[1], "_"), strings.Split(match[2], "_")
	own := len(refusedDates) - 1
	if own >= len(latestDates) {
		return 0
	}
	refused, refusedErr := time.Parse(labelLayout, strings.TrimRight(refusedDates[own], "FDI"))
	latest, latestErr := time.Parse(labelLayout, strings.TrimRight(latestDates[own], "FDI"))
	if refusedErr != nil || latestErr != nil || latest.Before(refused) {
		return 0
	}
	return latest.Sub(refused) + 2*time.Second // pgBackRest has already added one to the refused label
}

// IsLabelRefused reports whether a backup failed because the repository has a later label.
func (e *Error) IsLabelRefused() bool { return labelConflictRE.MatchString(e.Output) }

// backUpInOrder runs the command backup, and repeats it in a later zone if its label is refused. That happens before any file is copied.
func (r Runner) backUpInOrder(ctx context.Context, progress Progress, args []string) error {
	err := r.backUpInZone(ctx, r.LabelZone, progress, args)
	if deficit := labelDeficit(err); deficit > 0 && (r.LabelZone+deficit).Seconds() < math.MaxInt32 {
		return r.backUpInZone(ctx, r.LabelZone+deficit, progress, args)
	}
	return err
}

func (r Runner) backUpInZone(ctx context.Context, offset time.Duration, progress Progress, args []string) error {
	if offset != 0 {
		r.zoneFile = r.Config + ".zone" // pgBackRest can read this directory from its sandbox
		if err := fsx.WriteFile(r.zoneFile, encodeZone(offset), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
			return err
		}
		defer func() { _ = os.Remove(r.zoneFile) }() // a leftover is harmless
	}
	return r.runLogged(ctx, untilStalled, progress, "backup", args...)
}

// encodeZone returns a TZif file for a fixed offset from UTC. An offset in the variable TZ itself is limited to a day.
func encodeZone(offset time.Duration) []byte {
	const abbreviation = "LBL\x00"
	out := append([]byte("TZif"), make([]byte, 16)...) // version 1, and reserved bytes
	out = append(out, make([]byte, 4*4)...)            // no indicators of either kind, leap seconds or transitions
	out = binary.BigEndian.AppendUint32(out, 1)        // one type of local time
	out = binary.BigEndian.AppendUint32(out, uint32(len(abbreviation)))
	out = binary.BigEndian.AppendUint32(out, uint32(int32(offset/time.Second)))
	out = append(out, 0, 0) // no daylight saving time; the first abbreviation
	return append(out, abbreviation...)
}
