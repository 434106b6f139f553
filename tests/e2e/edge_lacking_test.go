//go:build full

package e2e

import (
	"errors"
	"fmt"
	"strings"

	"pgha/internal/lab/testbed"
)

// joinLacking joins a host that lacks a library without which PostgreSQL does not
// start there. The join says so, and goes on once the library is there.
func joinLacking(e edge, host, token string) {
	e.t.Helper()
	e.done("n1", "config", "set", "--yes", "postgresql.shared_preload_libraries=pg_stat_statements")
	e.done("n1", "restart", "n1", "--yes")
	const lib = "d=$(dirname $(ls -d /usr/lib/postgresql/*/lib/pgxs | tail -n 1)); "
	ctx := e.long()
	_, err := e.bed.Host(host).Run(ctx, "sh", "-ec", lib+"mkdir /run/pglib; cp -a $d/. /run/pglib; rm /run/pglib/pg_stat_statements.so; mount --bind /run/pglib $d")
	e.must(err)
	told := make(chan error, 1)
	go func() {
		err := testbed.Until(ctx, "the join to say what lacks", func() error {
			said := e.bed.Stderr(host)
			if !strings.Contains(said, `could not access file "pg_stat_statements": No such file or directory: apt install postgresql-`) {
				return fmt.Errorf("it says: %s", said)
			}
			return nil
		})
		_, undo := e.bed.Host(host).Run(ctx, "sh", "-ec", lib+"umount -l $d")
		told <- errors.Join(err, undo)
	}()
	e.join(host, token)
	e.must(<-told)
}
