package bundle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
)

// fileTimeout bounds the collection of a single file.
const fileTimeout = 15 * time.Second

// collect adds each file, or the reason that it is missing.
func (a *archive) collect(ctx context.Context, files []File) {
	for _, f := range files {
		fileCtx, cancel := context.WithTimeout(ctx, fileTimeout)
		data, err := f.Get(fileCtx)
		cancel()
		if err != nil {
			a.addMissing(f.Name, f.Description, err)
			continue
		}
		a.add(f.Name, f.Description, data)
	}
}

// WriteNodeArchive writes this host's files to w, for a report that another node assembles. It works while the local daemon is down.
func WriteNodeArchive(ctx context.Context, p config.Paths, w io.Writer) error {
	red, err := loadRedactor(p)
	if err != nil {
		return err
	}
	a := newArchive(w, "", red)
	a.collect(ctx, localFiles(p))
	index, err := json.Marshal(a.index)
	if err != nil {
		return fmt.Errorf("encode index: %w", err)
	}
	a.writeRaw(nodeIndexFile, index)
	return a.close()
}

// loadRedactor returns a redactor for the secrets stored on this host.
func loadRedactor(p config.Paths) (*redactor, error) {
	passwords, err := loadSecrets(p)
	if err != nil {
		return nil, fmt.Errorf("read the passwords that must not get into the report: %w", err)
	}
	return newRedactor(passwords), nil
}

// localFiles returns the files that describe this node.
func localFiles(p config.Paths) []File {
	local := api.NewLocal(p)
	items := []File{
		{"node.json", "what pgha knows of its node: parts, gate, certificates, problems", asJSON(local.Report)},
		{"etcd.json", "etcd: members, health, and keys with the values that are no secret", asJSON(local.Etcd)},
		{"metrics.txt", "all metrics of this moment", local.Metrics},
		{"pgha.yml", "the node's own settings", fileTail(p.Config())},
		{"patroni.yml", "Patroni's settings, as pgha has written them", fileTail(filepath.Join(p.Lib, "patroni", "patroni.yml"))},
		{"haproxy.cfg", "HAProxy's settings, as pgha has written them", fileTail(filepath.Join(p.Lib, "haproxy", "haproxy.cfg"))},
		{"patroni.log", "every line of Patroni", fileTail(filepath.Join(p.Log, "patroni.log"))},
		{"haproxy.log", "every line of HAProxy", fileTail(filepath.Join(p.Log, "haproxy.log"))},
	}
	state, err := config.LoadState(p)
	if err == nil && state.Role == "witness" {
		items = append(items[:4:4], hostFiles(p)...)
		return items
	}
	return append(append(items, hostFiles(p)...), postgresFiles(p)...)
}

// asJSON returns a collector that encodes the result of get as indented JSON.
func asJSON[T any](get func(context.Context) (T, error)) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		v, err := get(ctx)
		if err != nil {
			return nil, err
		}
		return json.MarshalIndent(v, "", "  ")
	}
}

// fileTail returns a collector that reads the end of a file.
func fileTail(path string) func(context.Context) ([]byte, error) {
	return func(context.Context) ([]byte, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }() // read-only
		info, err := f.Stat()
		if err != nil {
			return nil, err
		}
		if !info.Mode().IsRegular() {
			return nil, errors.New("it is no file")
		}
		const maxSize = 8 << 20 // these files only add detail
		data := make([]byte, min(info.Size(), maxSize))
		n, err := f.ReadAt(data, info.Size()-int64(len(data)))
		if errors.Is(err, io.EOF) {
			err = nil // truncated concurrently
		}
		return data[:n], err
	}
}
