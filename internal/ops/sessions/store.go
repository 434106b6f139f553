package sessions

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/base/fsx"
)

const (
	retention     = 7 * 24 * time.Hour
	maxStoreBytes = 256 << 20
	// A file is named after its first sample, and has those of the following fileSpan.
	fileLayout = "20060102T150405.000000Z.gz"
	fileSpan   = time.Hour
	// minFiles divides the limit, so that the deletion of one file loses little.
	minFiles     = 32
	maxLineBytes = 8 << 20
)

// sample is a stored moment. Seconds is the time before it that it stands for.
type sample struct {
	Top     api.Top `json:"top"`
	Seconds int     `json:"seconds"`
}

// store keeps samples in a directory. A file is an unterminated gzip stream, because consecutive samples are much alike. Each of its
// lines has a checksum and a sample. No file is continued after a restart or an error, so a torn write hides no other sample.
//
// Only one goroutine may call add.
type store struct {
	dir      string
	maxBytes int64

	current    sampleFile
	compressor *gzip.Writer // nil if the next sample starts a file
	compressed bytes.Buffer
}

type sampleFile struct {
	path  string
	start time.Time
	size  int64
}

func (f sampleFile) overlaps(from, to time.Time) bool {
	return !f.start.After(to) && f.start.Add(fileSpan).After(from)
}

// add stores a sample and returns its size on disk.
func (s *store) add(next sample) (int, error) {
	line, err := json.Marshal(next)
	if err != nil {
		return 0, err
	}
	if at := next.Top.At; s.compressor == nil || !s.current.overlaps(at, at) || s.current.size >= s.maxBytes/minFiles {
		if err := s.startFile(at); err != nil {
			return 0, err
		}
	}
	s.compressed.Reset()
	fmt.Fprintf(s.compressor, "%s %s\n", checksum(line), line)
	_ = s.compressor.Flush() // a bytes.Buffer cannot fail
	if err := appendDurably(s.current.path, s.compressed.Bytes()); err != nil {
		s.compressor = nil
		return 0, err
	}
	s.current.size += int64(s.compressed.Len())
	return s.compressed.Len(), nil
}

func checksum(line []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(line)) }

// appendDurably syncs, because the last samples before a host fails are the most wanted.
func appendDurably(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

func (s *store) startFile(at time.Time) error {
	if err := fsx.MakeDir(s.dir, 0o700, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	if err := fsx.SyncDir(filepath.Dir(s.dir)); err != nil {
		return err
	}
	used := 2 * s.maxBytes / minFiles // room for the new file, whose last sample exceeds its share
	err := s.deleteFiles(func(f sampleFile) bool {
		used += f.size
		return used > s.maxBytes
	})
	if err != nil {
		return err
	}
	path := filepath.Join(s.dir, at.UTC().Format(fileLayout))
	if err := fsx.WriteFile(path, nil, 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	s.current = sampleFile{path: path, start: at}
	s.compressor = gzip.NewWriter(&s.compressed)
	return nil
}

// expire deletes the files that are too old, and those that a wrong clock has dated in the future.
func (s *store) expire(now time.Time) error {
	return s.deleteFiles(func(f sampleFile) bool { return !age.Within(f.start, now, retention+fileSpan) })
}

// deleteFiles asks about the newest file first.
func (s *store) deleteFiles(unwanted func(sampleFile) bool) error {
	files, err := s.listFiles()
	for _, f := range slices.Backward(files) {
		if unwanted(f) {
			err = errors.Join(err, os.RemoveAll(f.path))
		}
	}
	return err
}

// listFiles returns the oldest file first.
func (s *store) listFiles() (files []sampleFile, err error) {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		start, nameErr := time.Parse(fileLayout, e.Name())
		if info, statErr := e.Info(); nameErr == nil && statErr == nil {
			files = append(files, sampleFile{filepath.Join(s.dir, e.Name()), start, info.Size()})
		}
	}
	return files, err
}

// read visits the samples of a period.
func (s *store) read(ctx context.Context, from, to time.Time, visit func(sample)) error {
	files, err := s.listFiles()
	if err != nil {
		return err
	}
	for _, f := range files {
		if !f.overlaps(from, to) {
			continue
		}
		data, err := os.ReadFile(f.path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // it may have expired just now
			return err
		}
		decodeSamples(data, func(found sample) {
			if !found.Top.At.Before(from) && !found.Top.At.After(to) {
				visit(found)
			}
		})
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// decodeSamples visits the intact samples of a file.
func decodeSamples(data []byte, visit func(sample)) {
	text, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return
	}
	lines := bufio.NewScanner(text)
	lines.Buffer(nil, maxLineBytes)
	for lines.Scan() {
		sum, line, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		var found sample
		if string(sum) != checksum(line) || json.Unmarshal(line, &found) != nil {
			return
		}
		visit(found)
	}
}
