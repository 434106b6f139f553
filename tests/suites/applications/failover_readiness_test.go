//go:build full

package applications

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// nodePair is a cluster whose data nodes each have a private set of locales.
type nodePair struct {
	*clustertest.Cluster
	primary, replica string
}

func newNodePair(t *testing.T, cluster *clustertest.Cluster) *nodePair {
	t.Helper()
	c := &nodePair{Cluster: cluster}
	c.Setup(t, func(t *testing.T) {
		c.primary = c.AwaitHealthy(t).Leader
		c.replica = clustertest.OtherDataNode(c.primary)
		for _, host := range []string{c.primary, c.replica} {
			c.runScript(t, host, "mkdir /run/locale; cp -a /usr/lib/locale/. /run/locale; mount --bind /run/locale /usr/lib/locale; "+
				"cp /etc/locale.gen /run; mount --bind /run/locale.gen /etc/locale.gen")
		}
	})
	return c
}

func (p *nodePair) execSQL(t *testing.T, database string, statements ...string) {
	t.Helper()
	args := []string{"psql", "-d", database, "-X", "-q", "-v", "ON_ERROR_STOP=1"}
	for _, s := range statements {
		args = append(args, "-c", s)
	}
	p.MustRun(t, p.replica, args...)
}

func (p *nodePair) runScript(t *testing.T, host, script string) {
	t.Helper()
	if _, err := p.Host(host).Run(clustertest.Within(t, clustertest.Timeout), "sh", "-ec", script); err != nil {
		t.Fatal(err)
	}
}

// awaitRemedy waits until status reports a problem with the replica, and returns the suggested remedy.
func (p *nodePair) awaitRemedy(t *testing.T, verdict, problem, command string) string {
	t.Helper()
	var remedy string
	p.AwaitStatus(t, p.primary, problem, func(s api.Status) bool {
		i := slices.IndexFunc(s.ToDo, func(line string) bool { return strings.Contains(line, problem) })
		if i < 0 || s.Health != api.Degraded || !strings.Contains(s.Verdict, verdict) {
			return false
		}
		_, remedy, _ = strings.Cut(s.ToDo[i], problem)
		return strings.HasPrefix(remedy, command)
	})
	return remedy
}

// testFailoverReadiness checks that the cluster is healthy only while the replica could serve every database. Status must name
// the missing dependency and suggest a remedy that works.
func testFailoverReadiness(t *testing.T, cluster *clustertest.Cluster) {
	c := newNodePair(t, cluster)
	c.Scenario(t, "a locale", func(t *testing.T) {
		c.runScript(t, c.primary, "localedef -i de_DE -f UTF-8 /usr/lib/locale/de_DE.utf8")
		c.execSQL(t, "postgres", `CREATE DATABASE "La ""den" LOCALE 'de_DE.utf8' TEMPLATE template0`)
		remedy := c.awaitRemedy(t, c.replica+` cannot open database La "den: it has no locale de_DE.utf8`,
			`connections to database La "den fail here: `, "apt install locales; ")
		err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "pgha doctor to name the locale", func() error {
			out, err := c.Host(c.primary).Command(clustertest.Within(t, clustertest.Timeout), bin, "doctor").CombinedOutput()
			if text := string(out); err == nil || !strings.Contains(text, "locale de_DE.utf8") || !strings.Contains(text, "locale-gen") {
				return errors.Join(errors.New(text), err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		remedy, restart := strings.CutSuffix(strings.TrimPrefix(remedy, "apt install locales; "), "; pgha restart "+c.replica)
		if !restart {
			t.Fatalf("to do: %s", remedy)
		}
		c.runScript(t, c.replica, remedy)
		c.MustRun(t, c.primary, "restart", c.replica)
		c.AwaitHealthy(t)
		c.execSQL(t, "postgres", `DROP DATABASE "La ""den"`)
	})

	c.Scenario(t, "a library", func(t *testing.T) {
		lib := "$(dirname $(ls /usr/lib/postgresql/*/lib/pg_trgm.so | tail -n 1))"
		c.runScript(t, c.replica, "mkdir /run/pglib; cp -a "+lib+"/. /run/pglib; rm /run/pglib/pg_trgm.so; mount --bind /run/pglib "+lib)
		c.execSQL(t, "app", "CREATE EXTENSION pg_trgm")
		c.awaitRemedy(t, c.replica+" has no library pg_trgm, which database app uses",
			"calls to it in database app fail here: ", "apt install postgresql-")
		c.runScript(t, c.replica, "umount -l $(dirname $(ls -d /usr/lib/postgresql/*/lib/pgxs | tail -n 1))")
		c.AwaitHealthy(t)
		c.execSQL(t, "app", "DROP EXTENSION pg_trgm")
	})

	c.Scenario(t, "a directory without which PostgreSQL does not start", func(t *testing.T) {
		c.runScript(t, c.primary, "install -d -m 700 -o postgres -g postgres /var/lib/pgha/fast")
		c.execSQL(t, "postgres", "SET synchronous_commit = local", "CREATE TABLESPACE fast LOCATION '/var/lib/pgha/fast'")
		c.runScript(t, c.replica, c.awaitRemedy(t, c.replica+" is not a running replica",
			`directory "/var/lib/pgha/fast" does not exist; PostgreSQL starts by itself after: `, "test ! -e "))
		c.AwaitHealthy(t)
		c.execSQL(t, "postgres", "DROP TABLESPACE fast")
		c.AwaitHealthy(t)
		for _, host := range []string{c.primary, c.replica} {
			c.MustRun(t, host, "psql", "--node", host, "-c", "CHECKPOINT") // so that recovery no longer needs the directory
			c.runScript(t, host, "rm -r /var/lib/pgha/fast")
		}
	})

	c.Scenario(t, "a database that is closed to all but its users", func(t *testing.T) {
		c.execSQL(t, "postgres", "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC")
		w, err := c.StartWriter(t.Context(), c.NextID(), c.primary, c.replica)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { w.Stop() })
		c.AwaitCommit(t, w)
		if err := c.PowerOff(c.primary); err != nil {
			t.Fatal(err)
		}
		c.AwaitStatus(t, c.replica, c.replica+" to take over", func(s api.Status) bool { return s.Leader == c.replica })
		c.AwaitCommit(t, w)
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), c.primary); err != nil {
			t.Fatal(err)
		}
		c.AwaitHealthy(t) // the old primary was rewound
		c.Writes = append(c.Writes, w.Stop()...)
		c.RequireNoLostCommits(t)
		c.execSQL(t, "postgres", "GRANT CONNECT ON DATABASE postgres TO PUBLIC")
	})
}
