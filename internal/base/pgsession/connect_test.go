package pgsession

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

func TestConnectionErrorsNameTheServer(t *testing.T) {
	c, err := pgx.ParseConfig("user=postgres host=" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	_, err = Connect(t.Context(), "PostgreSQL on n1", c)
	if !errors.As(err, new(*pgconn.ConnectError)) || err.Error() != "PostgreSQL on n1 is not running" {
		t.Errorf("without a server: %v", err)
	}

	client, server := net.Pipe()
	c.DialFunc = func(context.Context, string, string) (net.Conn, error) { return client, nil }
	go func() { // crashes in the first statement
		defer server.Close()
		backend := pgproto3.NewBackend(server, server)
		_, _ = backend.ReceiveStartupMessage()
		backend.Send(&pgproto3.AuthenticationOk{})
		backend.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		_ = backend.Flush()
		_, _ = backend.Receive()
	}()
	conn, err := Connect(t.Context(), "PostgreSQL on n1", c)
	if err != nil {
		t.Fatal(err)
	}
	_, err = conn.Exec(t.Context(), "SELECT $1", 1)
	if err == nil || !strings.HasSuffix(err.Error(), "the connection to PostgreSQL on n1 was lost") {
		t.Errorf("after a crash: %v", err)
	}
}
