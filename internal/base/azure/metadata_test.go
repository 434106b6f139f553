package azure

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFindMetadata(t *testing.T) {
	file := filepath.Join(t.TempDir(), EndpointFile)
	if m, err := findMetadata(file, true); err != nil || m.Endpoint != defaultEndpoint {
		t.Errorf("on Azure: %v, %v", m, err)
	}
	if m, err := findMetadata(file, false); !errors.Is(err, ErrNotAzure) || m.Endpoint != "" {
		t.Errorf("outside Azure: %v, %v", m, err)
	}
	// An invalid file must not fall back to the standard address.
	for content, want := range map[string]string{
		"http://127.0.0.1:8080\n":      "http://127.0.0.1:8080",
		"\ufeffhttp://[::1]:8080/\r\n": "http://[::1]:8080",
		"":                             "",
		"127.0.0.1:8080":               "",
		"http://127.0.0.1/metadata":    "",
		"http://user:pw@127.0.0.1":     "",
	} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if m, err := findMetadata(file, true); m.Endpoint != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v; want %q", content, m.Endpoint, err, want)
		}
	}
}

func TestMetadataResponses(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/redirect":
			http.Redirect(w, r, "/", http.StatusFound)
		case "/large":
			_, _ = w.Write(make([]byte, maxResponseSize+1))
		default:
			_, _ = w.Write([]byte(r.Header.Get("Metadata")))
		}
	}))
	defer server.Close()
	m := Metadata{Endpoint: server.URL}
	if body, err := m.Do(t.Context(), http.MethodGet, "/", nil); err != nil || string(body) != "true" {
		t.Errorf("the Metadata header: %q, %v", body, err)
	}
	for path, want := range map[string]string{"/redirect": "302", "/large": "1 MiB"} {
		if _, err := m.Do(t.Context(), http.MethodGet, path, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
}
