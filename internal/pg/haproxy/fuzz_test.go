package haproxy

import (
	"strings"
	"testing"
)

// FuzzAnswers fuzzes the parsers of runtime and master socket responses.
func FuzzAnswers(f *testing.F) {
	for _, s := range []string{
		"", "\n", "# pxname,svname,status,type\nbe_rw,n1,UP,2\n", "# pxname,svname,status,type,\nbe_rw,n1,UP,2,\nbe_rw,BACKEND,UP,1,\n",
		"# pxname,svname,status,type,scur,check_code\nbe_rw,\"n1,UP,2,99999999999999999999,-1\n", "# status,svname\nUP",
		"#<PID> <type> <reloads> <uptime> <version>\n1 master 2 [failed: 1] 0d00h00m03s 2.6\n# workers\n12 worker 0 0d00h00m03s 2.6\n# old workers\n11 worker 1 1d 2.6\n",
		"x master y\n", "1 master 99999999999999999999 z", "Unknown command. Please enter one of the following commands only :\n",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if stat, err := ParseStat([]byte(s)); err == nil && len(stat.Servers)+len(stat.Proxies) > strings.Count(s, "\n")+1 {
			t.Errorf("%d servers and proxies in %d lines", len(stat.Servers)+len(stat.Proxies), strings.Count(s, "\n")+1)
		}
		if p, err := parseProcesses(s); err == nil && len(p.workers) > strings.Count(s, "worker") {
			t.Errorf("%d workers in %q", len(p.workers), s)
		}
	})
}
