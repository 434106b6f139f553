package embedded

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap/zapcore"

	"pgha/internal/base/fsx"
)

// fatalRecord is the content of FatalFile: the cause of the member's last failure, saved so that the next process need not rediscover it.
type fatalRecord struct {
	Time     time.Time `json:"time"`
	Cause    string    `json:"cause"`
	MemberID string    `json:"member_id,omitempty"` // hexadecimal
	Message  string    `json:"message"`
}

// fatalCauses maps each recordable error to its name in the file.
var fatalCauses = []struct {
	name string
	err  error
}{
	{"disk-full", ErrDiskFull},
	{"corrupt", ErrCorrupt},
	{"needs-rejoin", ErrNeedsRejoin},
	{"removed", ErrRemoved},
	{"io", ErrIO},
	{"internal", ErrInternal},
}

func causeName(err error) string {
	for _, c := range fatalCauses {
		if errors.Is(err, c.err) {
			return c.name
		}
	}
	return "internal"
}

func (r fatalRecord) err() error {
	for _, c := range fatalCauses {
		if c.name == r.Cause {
			return c.err
		}
	}
	return ErrInternal
}

// blocksStart reports whether the record is a permanent failure of member id's data.
func (r fatalRecord) blocksStart(id string) bool {
	if r.MemberID != id {
		return false
	}
	err := r.err()
	return errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNeedsRejoin) || errors.Is(err, ErrRemoved)
}

// readFatalRecord returns nil if there is no record.
func readFatalRecord(path string) (*fatalRecord, error) {
	var r fatalRecord
	err := fsx.ReadJSON(path, &r)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return &r, nil
}

func writeFatalRecord(path, memberID string, cause error) error {
	r := fatalRecord{Time: time.Now().UTC(), Cause: causeName(cause), MemberID: memberID, Message: cause.Error()}
	return fsx.WriteJSON(path, r, 0o600)
}

func clearFatalRecord(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove %s: %w", path, err)
	}
	return nil
}

// fatalHook runs where etcd would exit. See the package comment.
type fatalHook struct {
	cfg      Config
	log      *slog.Logger
	memberID atomic.Pointer[string] // owner of the data, once known
	once     sync.Once
	err      error         // set before ch is closed
	ch       chan struct{} // closed when etcd has failed
}

func newFatalHook(cfg Config) *fatalHook {
	return &fatalHook{cfg: cfg, log: cfg.Log, ch: make(chan struct{})}
}

// OnWrite implements zapcore.CheckWriteHook. It never returns: the goroutine must not continue, and unwinding it would release
// locks that guard broken state.
func (h *fatalHook) OnWrite(ce *zapcore.CheckedEntry, fields []zapcore.Field) {
	h.once.Do(func() {
		h.err = classifyFatal(ce.Message, fields)
		id := ""
		if p := h.memberID.Load(); p != nil {
			id = *p
		}
		if err := writeFatalRecord(h.cfg.FatalFile, id, h.err); err != nil {
			// This can fail on a full disk; Start checks the free space anyway.
			h.log.Error("cannot record why etcd failed", "error", err)
		}
		h.log.Error("etcd failed; this process must exit", "cause", causeName(h.err), "error", h.err)
		if h.cfg.OnFatal != nil {
			h.cfg.OnFatal(h.err)
		}
		close(h.ch)
	})
	select {}
}

// classifyFatal maps etcd's fatal log entry to an error of this package. It also matches text, because some libraries format
// errors instead of wrapping them.
func classifyFatal(msg string, fields []zapcore.Field) error {
	var cause error
	for _, f := range fields {
		if err, ok := f.Interface.(error); ok && f.Type == zapcore.ErrorType {
			cause = err
		}
	}
	text := msg
	if cause != nil {
		text += ": " + cause.Error()
	}
	has := func(parts ...string) bool {
		return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(text, p) })
	}
	switch {
	case errors.Is(cause, syscall.ENOSPC), errors.Is(cause, syscall.EDQUOT), has("no space left on device", "disk quota exceeded"):
		return fmt.Errorf("%w: %s; free up disk space and restart", ErrDiskFull, text)
	case errors.Is(cause, syscall.EIO), errors.Is(cause, syscall.EROFS), has("input/output error", "read-only file system"):
		return fmt.Errorf("%w: %s; check the disk and the kernel log", ErrIO, text)
	case has("tocommit", "Was the raft log corrupted, truncated, or lost"):
		return fmt.Errorf("%w: %s; %s", ErrNeedsRejoin, text, adviceRejoin)
	case errors.Is(cause, wal.ErrCRCMismatch), errors.Is(cause, wal.ErrSnapshotMismatch), errors.Is(cause, wal.ErrSnapshotNotFound),
		has("crc mismatch", "failed to read WAL", "failed to open WAL", "failed to repair WAL", "failed to unmarshal",
			"failed to open database", "failed to recover v3 backend", "invalid database", "checksum error", "freelist", "is out of range"):
		return fmt.Errorf("%w: %s; %s", ErrCorrupt, text, adviceRejoin)
	default:
		return fmt.Errorf("%w: %s", ErrInternal, text)
	}
}

// adviceRejoin is the remedy for a member with unusable data. It names no reset, because the host may have the last copy of the database.
const adviceRejoin = "pgha status shows how to join it to the cluster again"
