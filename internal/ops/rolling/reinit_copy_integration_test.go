//go:build integration || full

package rolling

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/tests/kit/founder"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

func TestFindUnwritableTablespaces(t *testing.T) {
	server := pgserver.New(t)
	closed, file := filepath.Join(server.Dir, "closed"), filepath.Join(server.Dir, "file")
	must.Succeed(t, os.Mkdir(closed, 0o555))
	must.Succeed(t, os.WriteFile(file, nil, 0o666))
	bad := []string{closed, closed + "/a b/c", file + "/a", "/pgha-no-such-directory/a"}
	good := []string{server.Dir, server.Dir + "/a b/c", "pg_tblspc/16385"}
	got, err := findUnwritable(t.Context(), server.Command, slices.Concat(good, bad))
	if err != nil || !slices.Equal(got, bad) {
		t.Errorf("got %q (%v), want %q", got, err, bad)
	}
}

// The primary's daemon does the same only after the node has reported its copy, which takes seconds.
func TestReinitAdvancesSlotWithCopy(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	addr := netip.MustParseAddrPort(listener.Addr().String())
	must.Succeed(t, listener.Close())
	port := strconv.Itoa(int(addr.Port()))
	server := pgserver.Start(t, "listen_addresses=127.0.0.1", "port="+port)
	n := founder.New(t, node.Deps{})
	n.Paths.Run, n.Config.Ports.Postgres = t.TempDir(), addr.Port()
	must.Succeed(t, os.Symlink(server.Dir, n.Paths.PostgresSocket()))
	from := copySource{primary: cluster.Member{Name: n.Config.Name}}
	from.conn, err = n.ConnectPostgres(t.Context(), from.primary, "postgres")
	must.Succeed(t, err)
	defer from.close(t.Context())

	var former string
	must.Succeed(t, from.conn.QueryRow(t.Context(), "SELECT lsn::text FROM pg_create_physical_replication_slot('n2', true)").Scan(&former))
	for _, sql := range []string{
		"CREATE ROLE replicator LOGIN REPLICATION", "SELECT pg_switch_wal()", "CREATE TABLE public.t ()", "SELECT pg_switch_wal()",
	} {
		_, err := from.conn.Exec(t.Context(), sql)
		must.Succeed(t, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	backup := server.Command(ctx, filepath.Join(pgserver.Installed().BinDir, "pg_basebackup"), "-h", "127.0.0.1", "-p", port,
		"-U", "replicator", "-D", filepath.Join(server.Dir, "copy"), "--checkpoint=fast", "--max-rate=32k")
	must.Succeed(t, backup.Start())
	defer func() {
		stop()
		_ = backup.Wait() // it was killed
	}()

	progress := newCopyProgress(ops.NewRun("reinit", "root@n1", n.Log, func(api.OperationLine) {}))
	wait.Until(t, "the slot to follow the copy", func() (advanced bool) {
		must.Succeed(t, from.inspect(ctx, n, cluster.Member{Name: "n2", Addr: addr.Addr()}, progress))
		const query = "SELECT restart_lsn > $1::text::pg_lsn FROM pg_replication_slots WHERE slot_name = 'n2'"
		must.Succeed(t, from.conn.QueryRow(ctx, query, former).Scan(&advanced))
		return advanced
	})
}
