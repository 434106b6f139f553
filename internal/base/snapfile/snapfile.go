// Package snapfile implements the snapshot file format: a metadata line, the compressed content and a hash of both. The content is opaque.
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

// ErrCorrupt means that a file is corrupt or not a snapshot.
var ErrCorrupt = errors.New("damaged snapshot")

const (
	magic      = "pgha-snapshot-1 "
	hashOffset = len(magic)
	// bodyOffset is the start of the hashed data.
	bodyOffset = hashOffset + sha256.Size*2 + 1
	// maxMeta is the maximum size of the metadata line in bytes.
	maxMeta = 1 << 20
)

// Write creates a snapshot with mode 0600 from meta, encoded as JSON, and the output of write. It fails with fs.ErrExist if path
// exists, and leaves no file behind on failure.
func Write(path string, meta any, write func(io.Writer) error) (err error) {
	line, err := json.Marshal(meta)
	if err != nil {
		return fmt.Errorf("encode snapshot metadata: %w", err)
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
	if _, err := f.WriteAt([]byte(hex.EncodeToString(sum.Sum(nil))), int64(hashOffset)); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", path, err)
	}
	// Unlike a rename, a link never replaces a file.
	if err := os.Link(f.Name(), path); err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return fsx.SyncDir(dir)
}

// Read verifies the whole file and decodes its metadata into meta. It fails with ErrCorrupt for an invalid file.
func Read(path string, meta any) error {
	return readVerified(path, meta, func(body io.Reader) error {
		_, err := io.Copy(io.Discard, body)
		return err
	})
}

// Unpack is like Read but also writes the content to the new file to, which it deletes on failure.
func Unpack(path, to string, meta any) error {
	f, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("unpack snapshot: %w", err)
	}
	err = readVerified(path, meta, func(body io.Reader) error {
		z, err := gzip.NewReader(body)
		if err != nil {
			return corruptError(path, err)
		}
		if _, err := io.Copy(f, z); err != nil {
			return corruptError(path, err)
		}
		// The hash also covers any trailing bytes.
		_, err = io.Copy(io.Discard, body)
		return err
	})
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(to))
	}
	return nil
}

func corruptError(path string, reason any) error {
	return fmt.Errorf("%w: %s: %v", ErrCorrupt, path, reason)
}

// readVerified passes the body to read, which must consume all of it, and then checks the hash.
func readVerified(path string, meta any, read func(io.Reader) error) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	head := make([]byte, bodyOffset)
	if _, err := io.ReadFull(f, head); err != nil || !bytes.HasPrefix(head, []byte(magic)) {
		return corruptError(path, "the file is not a pgha snapshot")
	}
	sum := sha256.New()
	in := bufio.NewReaderSize(f, maxMeta)
	line, err := in.ReadSlice('\n')
	if err != nil {
		return corruptError(path, "the file is truncated")
	}
	line = bytes.Clone(line)
	sum.Write(line)
	if err := read(&hashingReader{in, sum}); err != nil {
		return err
	}
	if want := string(head[hashOffset : bodyOffset-1]); hex.EncodeToString(sum.Sum(nil)) != want {
		return corruptError(path, "the content does not match its checksum")
	}
	if err := json.Unmarshal(line, meta); err != nil {
		return corruptError(path, err)
	}
	return nil
}

type hashingReader struct {
	r   io.Reader
	sum hash.Hash
}

// Read implements io.Reader.
func (h *hashingReader) Read(p []byte) (int, error) {
	n, err := h.r.Read(p)
	h.sum.Write(p[:n])
	return n, err
}
