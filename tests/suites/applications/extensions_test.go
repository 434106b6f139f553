//go:build full

package applications

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

func TestExtensions(t *testing.T) { onSharedCluster(t, testExtensions) }

func extensionArgs(verb, name string, flags ...string) []string {
	return slices.Concat([]string{"db", "extension", verb}, flags, []string{testbed.AppDatabase, name})
}

// execAsOwner runs sql as the database's owner through the read-write port.
func execAsOwner(t *testing.T, c *clustertest.Cluster, sql string) error {
	t.Helper()
	ctx, conn := clustertest.Within(t, clustertest.Timeout), c.Session(t, "n1", 5432)
	defer func() { _ = conn.Close(ctx) }()
	_, err := conn.Exec(ctx, sql)
	return err
}

// requireOwnerCanDump runs pg_dump with the owner's rights.
func requireOwnerCanDump(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	const dump = `\! pg_dump --role=` + testbed.AppUser + " -d " + testbed.AppDatabase + " -f /dev/null 2>&1 && echo dumped"
	if out := c.Query(t, "n1", dump); !strings.HasSuffix(out, "dumped") {
		t.Errorf("the owner's pg_dump failed: %s", out)
	}
}

func testExtensions(t *testing.T, c *clustertest.Cluster) {
	c.MustFail(t, "n1", extensionArgs("add", "file_fdw"), "superuser access")
	c.MustFail(t, "n1", extensionArgs("add", "no_such_thing"), "--package")
	c.MustFail(t, "n1", extensionArgs("add", "rum", "--package", "openssh-server"), "not an extension's package")
	c.MustFail(t, "n1", extensionArgs("add", "a;b"), "letters")
	c.MustFail(t, "n1", []string{"db", "extension", "add", "missing", "cube"}, "does not exist")
	testExtensionBesideOwnersObjects(t, c)
	testExtensionUpdate(t, c)
	testPreloadedExtension(t, c)
}

// runPrinted runs the pgha command at the end of a text.
func runPrinted(t *testing.T, c *clustertest.Cluster, text string) {
	t.Helper()
	parts := strings.Split(text, ": pgha ")
	_, err := c.Host("n1").Run(clustertest.Within(t, clustertest.Timeout), "sh", "-c", bin+" "+parts[len(parts)-1])
	clustertest.Must(t, err)
}

// testExtensionUpdate updates pg_trgm, and then once more beside a function of the owner, as the refusal advises.
func testExtensionUpdate(t *testing.T, c *clustertest.Cluster) {
	const advice = "pgha db extension update app pg_trgm"
	update := extensionArgs("update", "pg_trgm", "--yes")
	for _, exposed := range []bool{false, true} {
		c.MustRun(t, "n1", "psql", "-d", testbed.AppDatabase, "-c", "CREATE EXTENSION pg_trgm SCHEMA public VERSION '1.3'")
		c.MustFail(t, "n1", extensionArgs("update", "pg_trgm"), "--yes")
		if list := c.MustRun(t, "n1", "db", "extension", "list"); !strings.Contains(list, advice) {
			t.Errorf("the list lacks the update:\n%s", list)
		}
		if exposed {
			clustertest.Must(t, execAsOwner(t, c, "CREATE FUNCTION public.own() RETURNS int RETURN 1"))
			refusal, err := c.Host("n1").Command(clustertest.Within(t, clustertest.Timeout), bin, update...).CombinedOutput()
			if err == nil {
				t.Fatalf("the script has run beside a user's function: %s", refusal)
			}
			runPrinted(t, c, string(refusal))
		}
		c.MustRun(t, "n2", update...)
		clustertest.Must(t, execAsOwner(t, c, "SELECT strict_word_similarity('a', 'b'); DROP FUNCTION IF EXISTS public.own")) // new in 1.4
		if list := c.MustRun(t, "n1", "db", "extension", "list"); strings.Contains(list, advice) {
			t.Errorf("the list still has the update:\n%s", list)
		}
		c.MustRun(t, "n1", extensionArgs("drop", "pg_trgm", "--yes")...)
	}
}

// testExtensionBesideOwnersObjects adds earthdistance, which requires cube. The owner has created that trusted extension.
func testExtensionBesideOwnersObjects(t *testing.T, c *clustertest.Cluster) {
	clustertest.Must(t, execAsOwner(t, c, "CREATE SCHEMA mine; CREATE EXTENSION cube"))
	c.MustFail(t, "n1", extensionArgs("add", "earthdistance", "--schema", "mine"), "users own or can create")
	c.MustRun(t, "n1", extensionArgs("add", "earthdistance", "--dry-run")...)
	if err := execAsOwner(t, c, "CREATE EXTENSION IF NOT EXISTS earthdistance"); err == nil {
		t.Fatal("the owner has earthdistance after a dry run")
	}
	// The extension's script would find the owner's function.
	clustertest.Must(t, execAsOwner(t, c, "CREATE FUNCTION public.earth() RETURNS float8 LANGUAGE sql AS 'SELECT 1.0::float8'"))
	c.MustFail(t, "n1", extensionArgs("add", "earthdistance", "--dry-run"), "public.earth()")
	c.MustFail(t, "n1", extensionArgs("add", "earthdistance"), "public.earth()")
	clustertest.Must(t, execAsOwner(t, c, "DROP FUNCTION public.earth"))
	for range 2 {
		c.MustRun(t, "n2", extensionArgs("add", "earthdistance")...)
	}
	clustertest.Must(t, execAsOwner(t, c, `CREATE EXTENSION IF NOT EXISTS earthdistance;
		CREATE TABLE mine.places AS SELECT ll_to_earth(50, 8) AS place`))
	var listed []api.Extension
	clustertest.Decode(t, c.MustRun(t, "n1", "db", "extension", "list", "--json"), &listed)
	if !slices.ContainsFunc(listed, func(e api.Extension) bool { return e.Name == "earthdistance" && e.Schema == "public" }) {
		t.Errorf("the list lacks earthdistance in the schema public: %v", listed)
	}
	c.MustFail(t, "n1", extensionArgs("drop", "earthdistance", "--yes"), "mine.places")
	clustertest.Must(t, execAsOwner(t, c, "DROP SCHEMA mine CASCADE; CREATE TABLE public.still_mine (); DROP TABLE public.still_mine"))
	c.MustFail(t, "n1", extensionArgs("drop", "earthdistance"), "--yes")
	c.MustRun(t, "n1", extensionArgs("drop", "earthdistance", "--yes")...)
	c.MustRun(t, "n1", extensionArgs("drop", "cube", "--yes")...)
}

// testJobsAfterRotation drops the login of a user that has a job.
func testJobsAfterRotation(t *testing.T, c *clustertest.Cluster) {
	inApp := func(sql string) string { return c.MustRun(t, "n1", "psql", "-d", testbed.AppDatabase, "-c", sql) }
	c.MustRun(t, "n1", "user", "create", "worker")
	c.MustRun(t, "n1", "user", "create", "--acts-as", "worker", "worker2")
	inApp("SELECT cron.schedule_in_database('rotated', '* * * * *', 'SELECT 1', 'postgres', 'worker')")
	c.MustRun(t, "n1", "user", "drop", "--yes", "worker")
	inApp("TRUNCATE cron.job_run_details")
	var run string
	clustertest.AwaitTrue(t, "a run of the job", func() bool {
		run = inApp("SELECT status, return_message FROM cron.job_run_details WHERE username = 'worker'")
		return strings.Contains(run, "succeeded") || strings.Contains(run, "failed")
	})
	if !strings.Contains(run, "succeeded") {
		t.Errorf("the job of a user whose login was dropped: %s", run)
	}
	c.MustRun(t, "n1", "user", "drop", "--yes", "worker2")
	c.MustRun(t, "n1", "user", "drop", "--yes", "worker")
}

func testPreloadedExtension(t *testing.T, c *clustertest.Cluster) {
	const preload = "postgresql.shared_preload_libraries"
	if plan := c.MustRun(t, "n1", "config", "set", "--dry-run", preload+"=pg_cron"); !strings.Contains(plan, "removes pg_stat_statements") {
		t.Errorf("the plan does not name the removed library:\n%s", plan)
	}
	c.MustFail(t, "n1", extensionArgs("add", "pg_cron"), "--yes")
	c.MustRun(t, "n1", extensionArgs("add", "pg_cron", "--yes")...)
	c.AwaitHealthy(t)
	if got := c.Query(t, "n1", "SHOW shared_preload_libraries"); !strings.Contains(got, "pg_stat_statements") {
		t.Errorf("pg_cron has replaced the other libraries: %s", got)
	}
	if got := c.MustRun(t, "n1", "config", "get", "extension_packages"); !strings.Contains(got, "cron") {
		t.Errorf("new nodes would install %q, want cron", got)
	}
	clustertest.Must(t, execAsOwner(t, c, "CREATE EXTENSION IF NOT EXISTS pg_cron; SELECT cron.schedule('job', '0 3 * * *', 'SELECT 1')"))
	if err := execAsOwner(t, c, "UPDATE cron.job SET username = 'postgres'"); err == nil {
		t.Error("the owner can change the user of a job")
	}
	requireOwnerCanDump(t, c)
	testJobsAfterRotation(t, c)
	if plan := c.MustRun(t, "n1", extensionArgs("drop", "pg_cron", "--dry-run")...); !strings.Contains(plan, "cron.job") {
		t.Errorf("the plan does not name the deleted table:\n%s", plan)
	}
	c.MustRun(t, "n1", extensionArgs("drop", "pg_cron", "--yes")...)
	// The second switchover gives the shared cluster its former primary.
	c.MustRun(t, "n1", "config", "set", "--yes", "--restart", preload+"-=pg_cron")
	c.MustRun(t, "n1", "config", "unset", "--yes", preload, "postgresql.cron.database_name", "extension_packages")
}
