package neterr

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestDescribe(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer server.Close()
	_, lost := server.Client().Get(server.URL) //nolint:bodyclose // there is no response
	socket := filepath.Join(t.TempDir(), "s")
	_, noSocket := net.Dial("unix", socket)
	_, noFile := os.ReadFile(socket)
	if err := os.WriteFile(socket, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, refused := net.Dial("unix", socket)
	for want, cause := range map[string]error{
		"the connection to n1 was lost: see pgha status":         lost,
		"n1 is not running: see pgha status":                     noSocket,
		"n1 refused the connection: see pgha status":             refused,
		"n1 did not answer in time: see pgha status":             context.DeadlineExceeded,
		"the connection to PostgreSQL was lost: see pgha status": pgconn.ErrConnClosed,
		"n1 refused the connection: it stops: see pgha status":   &pgconn.PgError{Code: "57P03", Message: "it stops"},
		noFile.Error():           noFile,
		context.Canceled.Error(): context.Canceled,
	} {
		if err := Describe("n1", cause); Advise(err) != want || !errors.Is(err, cause) {
			t.Errorf("%v became %q, want %q with the same cause", cause, Advise(err), want)
		}
	}
	if err := fmt.Errorf("%w: start it", Describe("n1", refused)); Advise(err) != err.Error() {
		t.Errorf("a second remedy was added: %s", Advise(err))
	}
}
