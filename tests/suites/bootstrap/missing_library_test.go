//go:build full

package bootstrap

import (
	"errors"
	"fmt"
	"strings"

	"pgha/tests/kit/testbed"
)

// joinWithMissingLibrary joins a host that lacks a library that PostgreSQL needs to start. The join must report this and continue
// once the library is installed.
func joinWithMissingLibrary(e testEnv, host, token string) {
	e.t.Helper()
	e.mustRun("n1", "config", "set", "--yes", "postgresql.shared_preload_libraries=pg_stat_statements")
	e.mustRun("n1", "restart", "n1", "--yes")
	const lib = "d=$(dirname $(ls -d /usr/lib/postgresql/*/lib/pgxs | tail -n 1)); "
	ctx := e.waitCtx()
	_, err := e.bed.Host(host).Run(ctx, "sh", "-ec", lib+"mkdir /run/pglib; cp -a $d/. /run/pglib; rm /run/pglib/pg_stat_statements.so; mount --bind /run/pglib $d")
	e.must(err)
	errc := make(chan error, 1)
	go func() {
		err := testbed.Until(ctx, "the join to say what lacks", func() error {
			stderr := e.bed.Stderr(host)
			if !strings.Contains(stderr, `could not access file "pg_stat_statements": No such file or directory; PostgreSQL starts by itself after: apt install postgresql-`) {
				return fmt.Errorf("it says: %s", stderr)
			}
			return nil
		})
		_, unmountErr := e.bed.Host(host).Run(ctx, "sh", "-ec", lib+"umount -l $d")
		errc <- errors.Join(err, unmountErr)
	}()
	e.join(host, token)
	e.must(<-errc)
}
