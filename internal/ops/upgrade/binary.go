package upgrade

import (
	"context"
	"crypto/sha256"
	"debug/elf"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/supervisor"
)

const (
	maxBinarySize = 512 << 20
	// probeTimeout bounds one run of an untested binary.
	probeTimeout = 30 * time.Second
	programName  = "pgha"
)

// BinaryInfo is the output of "pgha version --json".
type BinaryInfo struct {
	Program string `json:"program"` // pgha
	Version string `json:"version"`
	Go      string `json:"go,omitempty"`
}

// Self describes the running binary.
func Self(goVersion string) BinaryInfo {
	return BinaryInfo{Program: programName, Version: api.Version, Go: goVersion}
}

// Inspect returns the description and hex SHA-256 of the binary at path. It fails unless that is a pgha that runs on this host.
func Inspect(ctx context.Context, path string) (BinaryInfo, string, error) {
	var info BinaryInfo
	st, err := os.Stat(path)
	switch {
	case err != nil:
		return info, "", fmt.Errorf("read binary: %w", err)
	case !st.Mode().IsRegular():
		return info, "", fmt.Errorf("%s is not a regular file: specify a pgha binary", path)
	case st.Size() > maxBinarySize:
		return info, "", fmt.Errorf("%s is %s, too large for a pgha binary", path, config.FormatBytes(uint64(st.Size())))
	}
	if err := checkArchitecture(path); err != nil {
		return info, "", err
	}
	if st.Mode().Perm()&0o111 == 0 {
		return info, "", fmt.Errorf("%s is not executable: chmod +x %s", path, path)
	}
	if err := checkMountAllowsExec(path); err != nil {
		return info, "", err
	}
	sum, err := fileSHA256(path)
	if err != nil {
		return info, "", err
	}
	out, err := probeBinary(ctx, path, "version", "--json")
	if err != nil {
		return info, sum, fmt.Errorf("%s reports no version, so it is not a pgha binary that runs here: %w", path, err)
	}
	if err := json.Unmarshal(out, &info); err != nil || info.Program != programName || info.Version == "" {
		return info, sum, fmt.Errorf("%s is not a pgha binary: its version output is %q", path, firstLine(string(out)))
	}
	return info, sum, nil
}

// checkMountAllowsExec refuses a file on a file system with noexec, as /tmp is after pgha harden --profile strict.
func checkMountAllowsExec(path string) error {
	var mount unix.Statfs_t
	if err := unix.Statfs(path, &mount); err != nil || mount.Flags&unix.ST_NOEXEC == 0 {
		return nil // running the file reports any other cause
	}
	const copied = "/usr/local/lib/pgha-new"
	return remedy.With(fmt.Errorf("%s cannot run, because its file system is mounted with noexec", path),
		fmt.Sprintf("install -m 755 %s %s && pgha upgrade --binary %[2]s", remedy.Quote(path), copied))
}

// checkArchitecture refuses a file that this host's kernel cannot execute.
func checkArchitecture(path string) error {
	self, err := elf.Open(selfExe)
	if err != nil {
		return fmt.Errorf("read the running binary: %w", err)
	}
	defer func() { _ = self.Close() }()
	f, err := elf.Open(path)
	if err != nil {
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("read binary: %w", err)
		}
		return fmt.Errorf("%s is not a Linux executable: specify an unpacked pgha binary", path)
	}
	defer func() { _ = f.Close() }()
	if f.Machine != self.Machine || f.Class != self.Class || f.Data != self.Data {
		return fmt.Errorf("%s is built for %s, but this host is %s: get the binary for this architecture",
			path, machineName(f.Machine), machineName(self.Machine))
	}
	return nil
}

func machineName(m elf.Machine) string {
	return strings.ToLower(strings.TrimPrefix(m.String(), "EM_"))
}

// fileSHA256 returns a file's hex digest.
func fileSHA256(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", fmt.Errorf("read binary: %w", err)
	}
	defer func() { _ = f.Close() }()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", fmt.Errorf("read binary: %w", err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// probeBinary runs an untested binary with limits on time and output.
func probeBinary(ctx context.Context, path string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, fmt.Errorf("the binary did not exit within %s", probeTimeout))
	defer cancel()
	cmd := run.Isolated(ctx, nil, supervisor.PlainEnv, path, args...)
	cmd.WaitDelay = time.Second
	out, stderr := run.Buffer{Max: 64 << 10}, run.Buffer{Max: 64 << 10}
	cmd.Stdout, cmd.Stderr = &out, &stderr
	err := cmd.Run()
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		if text := firstLine(stderr.String()); text != "" {
			return nil, fmt.Errorf("%w: %s", err, strings.TrimPrefix(text, "pgha: "))
		}
		return nil, err
	}
	return []byte(out.String()), nil
}

func firstLine(s string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return line
}

// storeCandidate writes r to the candidate path if it matches sum and fits maxBinarySize.
func storeCandidate(installed, sum string, r io.Reader) error {
	err := fsx.WriteFrom(candidatePath(installed), &verifyingReader{r: io.LimitReader(r, maxBinarySize+1), sum: sum, h: sha256.New()},
		0o755, fsx.KeepOwner, fsx.KeepOwner)
	switch {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return fmt.Errorf("store the new binary: the installation directory %s is not writable: "+
			"replace the binary by hand and restart pgha: %w", filepath.Dir(installed), err)
	case err != nil:
		return fmt.Errorf("store the new binary: %w", err)
	}
	return nil
}

// verifyingReader fails on a checksum mismatch or excess length.
type verifyingReader struct {
	r   io.Reader
	sum string
	h   interface {
		io.Writer
		Sum(b []byte) []byte
	}
	n int64
}

func (r *verifyingReader) Read(p []byte) (int, error) {
	k, err := r.r.Read(p)
	_, _ = r.h.Write(p[:k]) // never fails
	r.n += int64(k)
	if r.n > maxBinarySize {
		return k, cluster.Errorf(cluster.CodeBadRequest, "the binary is larger than %s", config.FormatBytes(maxBinarySize))
	}
	if errors.Is(err, io.EOF) && hex.EncodeToString(r.h.Sum(nil)) != r.sum {
		return k, cluster.Errorf(cluster.CodeBadRequest, "the received file is not the expected binary: its checksum differs")
	}
	return k, err
}

// installRunningBinary ensures that the running binary is installed, because a failed trial falls back to that file. An operator
// may have replaced it.
func installRunningBinary(installed string) error {
	running, err := fileSHA256(selfExe)
	if err != nil {
		return err
	}
	if sum, err := fileSHA256(installed); err == nil && sum == running {
		return nil
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := copyBinary(selfExe, installed); err != nil {
		return fmt.Errorf("reinstall the running binary: %w", err)
	}
	return nil
}

func copyBinary(from, to string) error {
	f, err := os.Open(from)
	if err != nil {
		return fmt.Errorf("read binary: %w", err)
	}
	defer func() { _ = f.Close() }()
	return fsx.WriteFrom(to, f, 0o755, fsx.KeepOwner, fsx.KeepOwner)
}
