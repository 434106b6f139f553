// Package snapfile is the file format of a snapshot: a line that describes it, the
// compressed content, and a hash over both. What it is a snapshot of, it does not know.
package snapfile

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/fsx"
)

// ErrDamaged means that a file is no snapshot, or a damaged one.
var ErrDamaged = errors.New("damaged snapshot")

const (
	magic  = "pgha-snapshot-1 "
	hashAt = len(magic)
	// bodyAt is where what the hash covers begins.
	bodyAt = hashAt + sha256.Size*2 + 1
	// maxMeta bounds the line that describes a snapshot, in bytes.
	maxMeta = 1 << 20
)

// Write makes a new file at path, with mode 0600, of what write gives. meta, which is
// encoded as JSON, describes it. It fails with fs.ErrExist when there is a file, and
// leaves none behind when it fails.
func Write(path string, meta any, write func(io.Writer) error) (err error) {
	line, err := json.Marshal(meta)
	if err != nil {
		return fmt.Errorf("encode description: %w", err)
	}
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, "."+filepath.Base(path)+".tmp-*") // mode 0600
	if err != nil {
		return fmt.Errorf("create temporary file for %s: %w", path, err)
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	placeholder := magic + strings.Repeat("0", sha256.Size*2) + "\n"
	if _, err := f.WriteString(placeholder); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	sum := sha256.New()
	out := bufio.NewWriter(io.MultiWriter(f, sum))
	if _, err := out.Write(append(line, '\n')); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	z := gzip.NewWriter(out)
	if err := errors.Join(write(z), z.Close(), out.Flush()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if _, err := f.WriteAt([]byte(hex.EncodeToString(sum.Sum(nil))), int64(hashAt)); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", path, err)
	}
	// A link replaces nothing, where a rename would.
	if err := os.Link(f.Name(), path); err != nil {
		return fmt.Errorf("put %s in place: %w", path, err)
	}
	return fsx.SyncDir(dir)
}

// Read verifies the whole file and decodes its description into meta. ErrDamaged
// means that it is damaged or none.
func Read(path string, meta any) error {
	return open(path, meta, func(body io.Reader) error {
		_, err := io.Copy(io.Discard, body)
		return err
	})
}

// Unpack verifies the file at path as Read does, and writes its content to a new file
// at to. What a damaged one holds is removed again.
func Unpack(path, to string, meta any) error {
	f, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("unpack snapshot: %w", err)
	}
	err = open(path, meta, func(body io.Reader) error {
		z, err := gzip.NewReader(body)
		if err != nil {
			return damage(path, err)
		}
		if _, err := io.Copy(f, z); err != nil {
			return damage(path, err)
		}
		// Behind the end of the compressed part the hash still counts.
		_, err = io.Copy(io.Discard, body)
		return err
	})
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(to))
	}
	return nil
}

func damage(path string, why any) error {
	return fmt.Errorf("%w: %s: %v", ErrDamaged, path, why)
}

// open gives what follows the description to read, which must read it
// to its end, and then compares the hash.
func open(path string, meta any, read func(io.Reader) error) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	head := make([]byte, bodyAt)
	if _, err := io.ReadFull(f, head); err != nil || !bytes.HasPrefix(head, []byte(magic)) {
		return damage(path, "it is no snapshot of pgha")
	}
	sum := sha256.New()
	in := bufio.NewReaderSize(f, maxMeta)
	line, err := in.ReadSlice('\n')
	if err != nil {
		return damage(path, "it is cut off")
	}
	line = bytes.Clone(line)
	sum.Write(line)
	if err := read(&hashing{in, sum}); err != nil {
		return err
	}
	if want := string(head[hashAt : bodyAt-1]); hex.EncodeToString(sum.Sum(nil)) != want {
		return damage(path, "its content does not fit its hash")
	}
	if err := json.Unmarshal(line, meta); err != nil {
		return damage(path, err)
	}
	return nil
}

// hashing reads and hashes.
type hashing struct {
	r   io.Reader
	sum hash.Hash
}

// Read implements io.Reader.
func (h *hashing) Read(p []byte) (int, error) {
	n, err := h.r.Read(p)
	h.sum.Write(p[:n])
	return n, err
}
