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

// partTimeout bounds the wait for another node's part.
const partTimeout = 2 * time.Minute

// File is one of a report, and how it is had.
type File struct {
	Name, What string
	Get        func(ctx context.Context) ([]byte, error)
}

// Request says what a report is to hold.
type Request struct {
	Paths config.Paths
	Dir   string       // name of the directory in the archive
	Since time.Time    // from when on logs are wanted
	Files []File       // of the whole cluster; they go first
	Say   func(string) // told of each step
	Alone bool         // ask no other node
}

// Write writes a report to w, and returns what is in it. The nodes that can be
// reached tell of themselves; of this one it has all that needs no daemon.
func Write(ctx context.Context, r Request, w io.Writer) ([]Entry, error) {
	hide, err := redactorOf(r.Paths)
	if err != nil {
		return nil, err
	}
	members, err := api.OpenMembers(r.Paths)
	if err != nil {
		return nil, err
	}
	a := newArchive(w, r.Dir, hide)
	others := members.Names()[1:]
	if r.Alone {
		others = nil
	}
	r.Say("asking the cluster")
	local := api.NewLocal(r.Paths)
	a.gather(ctx, append(slices.Clone(r.Files),
		File{"settings.json", "the cluster's settings", asJSON(local.Settings)},
		File{"firewalls.json", "the firewall of each node: rules, counters, other firewalls", asJSON(local.Firewall)},
	))
	r.Say("reading logs")
	a.logs(ctx, r, members, others)

	var wg sync.WaitGroup
	parts := make([]bytes.Buffer, len(others))
	errs := make([]error, len(others))
	for i, name := range others {
		wg.Go(func() { errs[i] = fetch(ctx, members, name, &parts[i]) })
	}
	r.Say("looking at " + members.Self)
	for _, i := range ownItems(r.Paths) {
		i.Name = members.Self + "/" + i.Name
		a.gather(ctx, []File{i})
	}
	if len(others) > 0 {
		r.Say("waiting for the other nodes")
	}
	wg.Wait()
	for i, name := range others {
		if errs[i] == nil {
			errs[i] = a.adopt(name, &parts[i])
		}
		if errs[i] != nil {
			a.miss(name+"/", "all of "+name+"'s own part", errs[i])
		}
	}
	if ctx.Err() != nil {
		return nil, errors.Join(errors.New("interrupted"), a.close())
	}
	head := fmt.Sprintf(`Report of pgha %s, made on %s at %s.

Passwords, keys, tokens, and what SQL statements say of data were taken out. Names of
hosts, databases and users, and addresses, are in it.

Begin with status.txt and events.txt, and read log.txt around the time in question.
Their times are in the time zone %s. NODE/ holds what each node says of itself.
`, api.Version, members.Self, time.Now().Format(time.RFC3339), time.Now().Format("MST (-07:00)"))
	a.put("INDEX.txt", hide.hide([]byte(indexText(head, a.index))))
	return a.index, a.close()
}

// fetch asks another node for its part.
func fetch(ctx context.Context, members *api.Members, name string, to *bytes.Buffer) error {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	body, err := members.Get(ctx, name, api.PathBundle)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // it was only read
	if _, err := io.Copy(to, io.LimitReader(body, maxPart)); err != nil {
		return fmt.Errorf("read its part: %w", err)
	}
	return nil
}

// logs puts the logs of all nodes in, merged: what happened, and apart from it what
// PostgreSQL says of clients too.
func (a *archive) logs(ctx context.Context, r Request, members *api.Members, others []string) {
	sources := []logs.Source{{Node: members.Self, Read: r.Paths.LogFiles().Stream}}
	for _, name := range others {
		sources = append(sources, logs.Source{Node: name, Read: members.Logs(name)})
	}
	for _, l := range []struct{ name, what, component string }{
		{"log.txt", "the logs of all nodes in the order of time", ""},
		{"postgres.txt", "PostgreSQL's logs of all nodes, with its clients' errors but not their data", logs.Postgres},
	} {
		var b bytes.Buffer
		asked := sources
		if l.component == logs.Postgres {
			asked = slices.DeleteFunc(slices.Clone(sources), func(s logs.Source) bool { return members.Witness(s.Node) })
		}
		missing := map[string]error{}
		q := logs.Query{Component: l.component, Since: r.Since, Level: slog.LevelDebug, Lines: logs.MaxLines}
		show := func(rec logs.Record) {
			b.WriteString(withoutData(rec).Text())
			b.WriteByte('\n')
		}
		err := logs.Aggregate(ctx, asked, q, show, func(node string, err error) { missing[node] = err })
		if err != nil {
			a.miss(l.name, l.what, err)
			continue
		}
		a.add(l.name, l.what, b.Bytes())
		for _, s := range sources {
			if err := missing[s.Node]; err != nil {
				a.miss(l.name, "the part of "+s.Node, err)
			}
		}
	}
}
