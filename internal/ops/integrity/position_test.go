package integrity

import (
	"slices"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

func TestDecidePass(t *testing.T) {
	type facts struct {
		node.World
		all []*participant
	}
	passAfter := func(change func(*facts)) string {
		var f facts
		for _, name := range []string{"n1", "n2"} {
			known := outcome{server: datacheck.Server{FilesCreated: 1}}
			f.all = append(f.all, &participant{member: cluster.Member{Name: name}, outcome: known})
		}
		change(&f)
		return decidePass(f.World, f.all)
	}
	first, now := passAfter(func(*facts) {}), time.Now()
	for _, c := range []struct {
		name    string
		change  func(*facts)
		resumes bool
	}{
		{"restart", func(f *facts) { f.all[0].server.Started = now }, true},
		{"switchover", func(f *facts) { slices.Reverse(f.all) }, true},
		{"copy or rewind", func(f *facts) { f.all[1].server.FilesCreated++ }, false},
		{"restore", func(f *facts) { f.RestoredAt = now }, false},
		{"major upgrade", func(f *facts) { f.MajorChangedAt = now }, false},
		{"another host", func(f *facts) { f.all[1].member.JoinedAt = now }, false},
		{"new checksums", func(f *facts) { f.all[1].server.Checksums = true }, false},
		{"other participants", func(f *facts) { f.all = f.all[:1] }, false},
		{"finished", func(f *facts) { f.all[0].before.Verified = now }, false},
		{"reported damage", func(f *facts) { f.all[1].before.Reported = "a wrong checksum" }, false},
	} {
		if pass := passAfter(c.change); (pass != "" && pass == first) != c.resumes {
			t.Errorf("%s: the pass %q follows %q", c.name, pass, first)
		}
	}
}
