package bundle

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/host/logs"
	"pgha/internal/model/config"
)

// nodeTimeout bounds the wait for another node's archive.
const nodeTimeout = 2 * time.Minute

// File is a report file and the function that collects it.
type File struct {
	Name, Description string
	Get               func(ctx context.Context) ([]byte, error)
}

// Request specifies the contents of a report.
type Request struct {
	Paths     config.Paths
	Dir       string       // name of the directory in the archive
	Since     time.Time    // start of the logs
	Files     []File       // cluster-wide files; written first
	Progress  func(string) // called at each step
	LocalOnly bool         // do not query other nodes
}

// Write writes a report to w and returns its index. Every reachable node contributes its own files. Local files that need no
// daemon are always included.
func Write(ctx context.Context, r Request, w io.Writer) ([]Entry, error) {
	red, err := loadRedactor(r.Paths)
	if err != nil {
		return nil, err
	}
	members, err := api.OpenMembers(r.Paths)
	if err != nil {
		return nil, err
	}
	a := newArchive(w, r.Dir, red)
	peers := members.Names()[1:]
	if r.LocalOnly {
		peers = nil
	}
	r.Progress("collecting the cluster's state")
	local := api.NewLocal(r.Paths)
	a.collect(ctx, append(slices.Clone(r.Files),
		File{"settings.json", "the cluster's settings", asJSON(local.Settings)},
		File{"firewalls.json", "the firewall of each node: rules, counters, other firewalls", asJSON(local.Firewall)},
	))
	r.Progress("reading logs")
	a.addLogs(ctx, r, members, peers)

	var wg sync.WaitGroup
	nodeArchives := make([]bytes.Buffer, len(peers))
	errs := make([]error, len(peers))
	for i, name := range peers {
		wg.Go(func() { errs[i] = fetchNodeArchive(ctx, members, name, &nodeArchives[i]) })
	}
	r.Progress("collecting files from " + members.Self)
	for _, i := range localFiles(r.Paths) {
		i.Name = members.Self + "/" + i.Name
		a.collect(ctx, []File{i})
	}
	if len(peers) > 0 {
		r.Progress("waiting for the other nodes")
	}
	wg.Wait()
	for i, name := range peers {
		if errs[i] == nil {
			errs[i] = a.mergeNode(name, &nodeArchives[i])
		}
		if errs[i] != nil {
			a.addMissing(name+"/", "all of "+name+"'s files", errs[i])
		}
	}
	if ctx.Err() != nil {
		return nil, errors.Join(errors.New("interrupted"), a.close())
	}
	head := fmt.Sprintf(`Report of pgha %s, created on %s at %s.

Passwords, keys, tokens and literals in SQL statements were redacted. The report contains
addresses and the names of hosts, databases and users.

Begin with status.txt and events.txt, and read log.txt around the time in question.
Their times are in the time zone %s. NODE/ holds each node's own files.
`, api.Version, members.Self, time.Now().Format(time.RFC3339), time.Now().Format("MST (-07:00)"))
	a.writeRaw("INDEX.txt", red.redact([]byte(formatIndex(head, a.index))))
	err = a.close()
	return a.index, err
}

func fetchNodeArchive(ctx context.Context, members *api.Members, name string, dst *bytes.Buffer) error {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	body, err := members.Get(ctx, name, api.PathBundle)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // read-only
	if _, err := io.Copy(dst, io.LimitReader(body, maxNodeSize)); err != nil {
		return fmt.Errorf("read the node's archive: %w", err)
	}
	return nil
}

// addLogs adds two merged logs of all nodes: the general log, and PostgreSQL's log including client sessions.
func (a *archive) addLogs(ctx context.Context, r Request, members *api.Members, peers []string) {
	sources := []logs.Source{{Node: members.Self, Read: r.Paths.LogFiles().Stream}}
	for _, name := range peers {
		sources = append(sources, logs.Source{Node: name, Read: members.Logs(name)})
	}
	for _, l := range []struct{ name, description, component string }{
		{"log.txt", "the logs of all nodes in chronological order", ""},
		{"postgres.txt", "PostgreSQL's logs of all nodes, with its clients' errors but not their data", logs.Postgres},
	} {
		var b bytes.Buffer
		selected := sources
		if l.component == logs.Postgres {
			selected = slices.DeleteFunc(slices.Clone(sources), func(s logs.Source) bool { return members.Witness(s.Node) })
		}
		missing := map[string]error{}
		q := logs.Query{Component: l.component, Since: r.Since, Level: slog.LevelDebug, Lines: logs.MaxLines}
		emit := func(rec logs.Record) {
			b.WriteString(redactClientData(rec).Text())
			b.WriteByte('\n')
		}
		err := logs.Aggregate(ctx, selected, q, emit, func(node string, err error) { missing[node] = err })
		if err != nil {
			a.addMissing(l.name, l.description, err)
			continue
		}
		a.add(l.name, l.description, b.Bytes())
		for _, s := range sources {
			if err := missing[s.Node]; err != nil {
				a.addMissing(l.name, "the log of "+s.Node, err)
			}
		}
	}
}
