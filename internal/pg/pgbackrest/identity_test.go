package pgbackrest

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/internal/base/azure"
	"pgha/tests/kit/must"
	"pgha/tests/kit/objectstore"
)

func TestDelegatedSASExpiresWithItsKey(t *testing.T) {
	for _, fields := range []string{"se=2030-04-01&ske=2030-01-06T00%3A00%3A00Z", "se=2030-01-06&ske=2030-01-07", "se=2030-01-06&ske=x"} {
		if got := (Key{Secret: fields + "&sig=x"}).Expiry().Format(time.DateOnly); got != "2030-01-06" {
			t.Errorf("%s expires on %s", fields, got)
		}
	}
}

func TestContainerAddress(t *testing.T) {
	for options, want := range map[string]string{
		"":                                     "https://acme.blob.core.windows.net",
		"?endpoint=blob.example":               "https://acme.blob.example",
		"?endpoint=localhost:10000&style=path": "https://localhost:10000/acme",
	} {
		if got := mustParseStore(t, "azure://acme/backups/pg"+options).Container(); got.ServiceURL != want || got.Name != "backups" {
			t.Errorf("%q: %+v", options, got)
		}
	}
}

func TestNewSAS(t *testing.T) {
	listen := func() net.Listener {
		l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
		must.Succeed(t, err)
		return l
	}
	cert, ca := objectstore.SelfSignedCert(t)
	caFile := filepath.Join(t.TempDir(), "ca.pem")
	must.Succeed(t, os.WriteFile(caFile, []byte(ca), 0o600))
	store, l, vm := objectstore.New(t, objectstore.Azure, "/acme/backups/"), listen(), objectstore.ServeMetadata(t, listen())
	store.Serve(l, cert)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	container := mustParseStore(t, "azure://acme/backups?style=path&endpoint=localhost:"+port+"&ca="+caFile).Container()
	metadata := azure.Metadata{Endpoint: vm.URL}
	wantError := func(clientID, want string) {
		t.Helper()
		_, err := metadata.NewSAS(t.Context(), clientID, container)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), objectstore.TokenPrefix) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	wantError("", "no managed identity: assign")
	vm.Assign("a", "b")
	wantError("", "several managed identities")
	wantError("c", "with the client ID c")
	wantError("a", "Storage Blob Data Contributor")
	store.Grant("a", objectstore.Role{KeyLifetime: -time.Hour})
	wantError("a", "expired")

	store.Grant("a", objectstore.Role{})
	sas, err := metadata.NewSAS(t.Context(), "a", container)
	must.Succeed(t, err)
	must.Succeed(t, Key{Secret: sas.Token}.CheckForBackups(time.Now().AddDate(0, 0, 5)))
	for token, want := range map[string]int{
		sas.Token: http.StatusCreated, strings.Replace(sas.Token, "sp=racwdl", "sp=rw", 1): http.StatusForbidden,
	} {
		w := httptest.NewRecorder()
		store.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPut, "/acme/backups/file?"+token, http.NoBody))
		if w.Code != want {
			t.Errorf("%s: status %d, want %d", token, w.Code, want)
		}
	}

	store.FailWith("AuthorizationFailure")
	wantError("a", "firewall")
	store.Override(http.MethodPost, "", http.StatusOK)
	wantError("a", "unreadable")
	vm.SetUnavailable(true)
	wantError("a", "503")
}
