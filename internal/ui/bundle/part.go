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

// itemTimeout bounds what is asked for a single file.
const itemTimeout = 15 * time.Second

// gather puts each file in, or the reason why it is missing.
func (a *archive) gather(ctx context.Context, files []File) {
	for _, i := range files {
		try, cancel := context.WithTimeout(ctx, itemTimeout)
		data, err := i.Get(try)
		cancel()
		if err != nil {
			a.miss(i.Name, i.What, err)
			continue
		}
		a.add(i.Name, i.What, data)
	}
}

// WritePart writes this host's own part of a report to w, as the daemon of another
// node asks for it. It works while the daemon here is down.
func WritePart(ctx context.Context, p config.Paths, w io.Writer) error {
	hide, err := redactorOf(p)
	if err != nil {
		return err
	}
	a := newArchive(w, "", hide)
	a.gather(ctx, ownItems(p))
	index, err := json.Marshal(a.index)
	if err != nil {
		return fmt.Errorf("encode index: %w", err)
	}
	a.put(partIndex, index)
	return a.close()
}

// redactorOf knows the passwords that are on this host's disk.
func redactorOf(p config.Paths) (*redactor, error) {
	passwords, err := passwordsOf(p)
	if err != nil {
		return nil, fmt.Errorf("read the passwords that must not get into the report: %w", err)
	}
	return newRedactor(passwords), nil
}

// ownItems are what a node tells of itself.
func ownItems(p config.Paths) []File {
	local := api.NewLocal(p)
	items := []File{
		{"node.json", "what pgha knows of its node: parts, gate, certificates, problems", asJSON(local.Report)},
		{"etcd.json", "etcd: members, health, and keys with the values that are no secret", asJSON(local.Etcd)},
		{"metrics.txt", "all metrics of this moment", local.Metrics},
		{"pgha.yml", "the node's own settings", file(p.Config())},
		{"patroni.yml", "Patroni's settings, as pgha has written them", file(filepath.Join(p.Lib, "patroni", "patroni.yml"))},
		{"haproxy.cfg", "HAProxy's settings, as pgha has written them", file(filepath.Join(p.Lib, "haproxy", "haproxy.cfg"))},
		{"patroni.log", "every line of Patroni", file(filepath.Join(p.Log, "patroni.log"))},
		{"haproxy.log", "every line of HAProxy", file(filepath.Join(p.Log, "haproxy.log"))},
	}
	state, err := config.LoadState(p)
	if err == nil && state.Role == "witness" {
		items = append(items[:4:4], hostItems(p)...)
		return items
	}
	return append(append(items, hostItems(p)...), postgresItems(p)...)
}

// asJSON reads a value and writes it for people and programs.
func asJSON[T any](get func(context.Context) (T, error)) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		v, err := get(ctx)
		if err != nil {
			return nil, err
		}
		return json.MarshalIndent(v, "", "  ")
	}
}

// file reads the end of a file.
func file(path string) func(context.Context) ([]byte, error) {
	return func(context.Context) ([]byte, error) {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }() // it was only read
		info, err := f.Stat()
		if err != nil {
			return nil, err
		}
		if !info.Mode().IsRegular() {
			return nil, errors.New("it is no file")
		}
		const most = 8 << 20 // of a file that only goes into detail
		data := make([]byte, min(info.Size(), most))
		n, err := f.ReadAt(data, info.Size()-int64(len(data)))
		if errors.Is(err, io.EOF) {
			err = nil // it was cut meanwhile
		}
		return data[:n], err
	}
}
