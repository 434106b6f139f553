package backuptest

import (
	"strconv"
	"strings"
	"time"

	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// GB is the size of each backup of [ParseBackups].
const GB = 1 << 30

// TestArchive is the archive of the backups of [OnFirstTimeline].
const TestArchive = "15-1"

// OnDay returns the start of the nth day of 2026.
func OnDay(n int) time.Time { return time.Date(2026, 1, n, 0, 0, 0, 0, time.UTC) }

// ParseBackups reads labels such as "F1 I2 f8": a full or incremental backup of 1 GB, damaged in lower case, and its day.
func ParseBackups(labels string) (out []pgbackrest.Backup) {
	for label := range strings.FieldsSeq(labels) {
		n, _ := strconv.Atoi(label[1:])
		b := pgbackrest.Backup{Label: label, Repo: repository.External, Full: strings.EqualFold(label[:1], "F"), Damaged: label[0] >= 'a',
			Start: OnDay(n), Stop: OnDay(n), StoredSize: GB}
		if !b.Full {
			b.DependsOn = []string{repository.SinceLastFull(out)[0].Label}
		}
		out = append(out, b)
	}
	return out
}

// OnFirstTimeline is ParseBackups for backups that end at the WAL positions 10, 20 and so on.
func OnFirstTimeline(labels string) []pgbackrest.Backup {
	backups := ParseBackups(labels)
	for i := range backups {
		backups[i].Archive, backups[i].To.Timeline, backups[i].StopLSN = TestArchive, 1, uint64(i+1)*10
	}
	return backups
}
