package recovery

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

const (
	rigSegmentSize = 16384
	// rigCheckpoint is the position of the node's first record, after the page header of its only WAL file.
	rigCheckpoint = rigSegmentSize + 40
	recordSize    = 24
)

// fakePgBackRest answers each command with a file beside it, and fails if that is missing.
const fakePgBackRest = `#!/bin/sh
cd "${0%/*}"
case $* in
*archive-get*--repo=2*) exec cp "$5" "$6" ;;
*repo-ls*--repo=2*"archive/main/$(cat archive)"*) exec cat repo-ls ;;
*" info "*) exec cat info ;;
*) exit 1 ;;
esac
`

// repositoryRig is a stopped node with one WAL file, and an off-site repository that has a backup and no WAL.
type repositoryRig struct {
	*Recovery
	t        *testing.T
	gate     gate.Status
	backups  *fakeBackups
	dir      string // of fakePgBackRest
	archived map[string]map[string]int64
}

type fakeBackups struct {
	Backups
	store                   *pgbackrest.Runner
	isLocal, hangs          bool
	generations             []selffence.Generation
	openErr, generationsErr error
}

func (b *fakeBackups) HasExternalRepository() bool { return !b.isLocal }

func (b *fakeBackups) OwnRepository(ctx context.Context) (*pgbackrest.Runner, bool, error) {
	if b.hangs {
		<-ctx.Done()
		return nil, false, context.Cause(ctx)
	}
	return b.store, b.isLocal, b.openErr
}

func (b *fakeBackups) StoredGenerations(context.Context, pgbackrest.Runner) ([]selffence.Generation, error) {
	return b.generations, b.generationsErr
}

func newRepositoryRig(t *testing.T) *repositoryRig {
	paths := config.Paths{Lib: t.TempDir(), Run: t.TempDir()}
	var r *repositoryRig
	deps := node.Deps{Gate: func() gate.Status { return r.gate }}
	n := node.New(paths, config.File{Name: "n1", Role: cluster.RoleData}, config.State{}, slog.New(slog.DiscardHandler), deps)
	r = addRepository(t, New(n, Deps{WALPosition: func() uint64 { return 0 }}))
	return r
}

func addRepository(t *testing.T, recovery *Recovery) *repositoryRig {
	r := &repositoryRig{Recovery: recovery, t: t, dir: t.TempDir(), archived: map[string]map[string]int64{}}
	r.backups = &fakeBackups{store: &pgbackrest.Runner{Program: filepath.Join(r.dir, "pgbackrest")}}
	r.deps.Backups = r.backups
	r.n.Config.Postgres.DataDir, r.n.Config.Postgres.BinDir = t.TempDir(), "/usr/lib/postgresql/17/bin"
	must.Succeed(t, os.MkdirAll(r.n.Paths.BackupRun(), 0o700))
	r.write(r.backups.store.Program, fakePgBackRest)
	r.write(filepath.Join(r.dir, "repo-ls"), "{}")
	r.setBackup("17-2", 0)
	r.setGenerations(`{"own": {"number": 1}}`)
	r.writeData("PG_VERSION", "17\n")
	writeRequiredParts(t, r.n.Config.Postgres.DataDir)
	r.writeData("global/pg_control", rigControl())
	r.writeData("pg_wal/"+segmentName(1), walFile(1, false))
	return r
}

// writeRequiredParts adds the files without which a data directory counts as broken.
func writeRequiredParts(t *testing.T, dir string) {
	for _, name := range []string{"base/5/PG_VERSION", "global/pg_filenode.map", "pg_xact/0000", "pg_multixact/offsets/0000",
		"pg_multixact/members/0000", "pg_wal/" + segmentName(1)} {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte("content"), 0o600))
	}
}

func (r *repositoryRig) write(path, text string) {
	must.Succeed(r.t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Succeed(r.t, os.WriteFile(path, []byte(text), 0o700))
}

func (r *repositoryRig) writeData(name, text string) {
	r.write(filepath.Join(r.n.Config.Postgres.DataDir, name), text)
}

// breakAnswer makes pgBackRest fail to answer a command or to fetch a WAL file.
func (r *repositoryRig) breakAnswer(name string) {
	must.Succeed(r.t, os.Remove(filepath.Join(r.dir, name)))
}

// setGenerations sets what the node knows of generations, in the format of its file.
func (r *repositoryRig) setGenerations(text string) {
	r.write(r.n.Paths.Generation(), text)
	r.deps.SelfFence = selffence.New(r.n, selffence.Deps{})
	must.Succeed(r.t, r.deps.SelfFence.Load())
}

// setBackup lists a backup in an archive, after one in another archive. status is pgBackRest's code for the repository.
func (r *repositoryRig) setBackup(archive string, status int) {
	const backup = `{"label": "%[1]d", "database": {"id": %[1]d, "repo-key": 2}, "archive": {"start": %[2]q, "stop": %[2]q}}`
	r.write(filepath.Join(r.dir, "archive"), archive)
	r.write(filepath.Join(r.dir, "info"), fmt.Sprintf(`[{"name": "main", "repo": [{"key": 2, "status": {"code": %d, "message": "no"}}],
"archive": [{"id": "15-1", "database": {"id": 1, "repo-key": 2}}, {"id": %q, "database": {"id": 2, "repo-key": 2}}],
"backup": [%s, %s]}]`, status, archive, fmt.Sprintf(backup, 1, segmentName(1)), fmt.Sprintf(backup, 2, segmentName(1))))
}

// archive adds a WAL file of timeline 1.
func (r *repositoryRig) archive(number int, contents string, at time.Time) {
	r.write(filepath.Join(r.dir, segmentName(number)), contents)
	r.archived[segmentName(number)+"-"+strings.Repeat("0", 40)] = map[string]int64{"time": at.Unix()}
	listing, err := json.Marshal(r.archived)
	must.Succeed(r.t, err)
	r.write(filepath.Join(r.dir, "repo-ls"), string(listing))
}

// archiveNewerCommits continues the node's WAL in the archive.
func (r *repositoryRig) archiveNewerCommits() {
	r.archive(1, walFile(1, true), time.Unix(1000, 0))
	r.archive(2, "", time.Unix(2000, 0))
}

func segmentName(number int) string { return fmt.Sprintf("00000001%016X", number) }

func rigControl() string {
	control, order := make([]byte, 8192), binary.NativeEndian
	for offset, value := range map[int]uint64{0: 7000000000000000001, 32: rigCheckpoint, 40: rigCheckpoint} {
		order.PutUint64(control[offset:], value)
	}
	for offset, value := range map[int]uint32{8: 1700, 12: 202406281, 16: 1, 48: 1, 228: rigSegmentSize} {
		order.PutUint32(control[offset:], value)
	}
	return string(control)
}

// walFile returns the first WAL file: a checkpoint of a transaction and, if isFinished, the switch to the next file.
func walFile(transaction uint32, isFinished bool) string {
	const checkpoint, walSwitch = 0x00, 0x40
	file, order := make([]byte, rigSegmentSize), binary.NativeEndian
	order.PutUint64(file[8:], rigSegmentSize)
	putRecord := func(position, previous uint64, kind byte) {
		record := file[position%rigSegmentSize:]
		order.PutUint32(record, recordSize)
		order.PutUint32(record[4:], transaction)
		order.PutUint64(record[8:], previous)
		record[16] = kind
		order.PutUint32(record[20:], crc32.Checksum(record[:20], crc32.MakeTable(crc32.Castagnoli)))
	}
	putRecord(rigCheckpoint, 0, checkpoint)
	if isFinished {
		putRecord(rigCheckpoint+recordSize, rigCheckpoint, walSwitch)
	}
	return string(file)
}
