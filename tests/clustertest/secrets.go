package clustertest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/pgbackrest"
)

// PKI is a host's certificate directory, seen from the test.
func PKI(b *testbed.Bed, host string) pki.Dir {
	return pki.Dir{Path: b.Host(host).Path("/var/lib/pgha/pki")}
}

// Decode reads JSON that a command has printed.
func Decode(t *testing.T, text string, v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), v); err != nil {
		t.Fatalf("read %s: %v", text, err)
	}
}

// sealed is what a data node has sealed on its disk, and the key for it.
type sealed struct {
	key       cluster.SealingKey
	clusterID string
	keyText   []byte
}

func sealingOf(t *testing.T, b *testbed.Bed, host string) sealed {
	t.Helper()
	file := b.Host(host).Path("/var/lib/pgha/pki/sealing.key")
	key, err := cluster.LoadSealingKey(file)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := PKI(b, host).TrustPEM()
	if err != nil {
		t.Fatal(err)
	}
	id, err := pki.ClusterIDOf(ca)
	if err != nil {
		t.Fatal(err)
	}
	return sealed{key, id, bytes.TrimSpace(read(t, file))}
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// CAOf opens the cluster's CA as a data node can.
func CAOf(t *testing.T, b *testbed.Bed, host string) *pki.CA {
	t.Helper()
	s := sealingOf(t, b, host)
	key, err := cluster.DecryptCAKey(s.key, s.clusterID, read(t, b.Host(host).Path("/var/lib/pgha/pki/ca.key.sealed")))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := PKI(b, host).CACert()
	if err != nil {
		t.Fatal(err)
	}
	ca, err := pki.LoadCA(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// Secrets are what a cluster must keep to itself, by its name in messages.
type Secrets map[string][]byte

// SecretsOf returns those that the data node host holds: the passwords of the
// cluster, all of them, the sealing key, the CA's key and the node's own.
func SecretsOf(t *testing.T, b *testbed.Bed, host string) Secrets {
	t.Helper()
	s := sealingOf(t, b, host)
	plain, err := cluster.Decrypt(s.key, s.clusterID, "secrets", read(t, b.Host(host).Path("/var/lib/pgha/secrets.sealed")))
	if err != nil {
		t.Fatal(err)
	}
	var fields map[string]any
	Decode(t, string(plain), &fields)
	out := Secrets{"the sealing key": s.keyText, "the sealing key, raw": s.key[:]}
	passwords(out, "password", fields)
	if len(out["password patroni_rest"]) < 20 || len(out["password stats_page"]) < 20 {
		t.Fatalf("the secrets are not what they were: %d fields", len(fields))
	}
	for user, name := range map[string]string{cluster.PatroniRESTUser: "password patroni_rest", cluster.StatsPageUser: "password stats_page"} {
		out[name+", as it is sent"] = base64.StdEncoding.AppendEncode(nil, append([]byte(user+":"), out[name]...))
	}
	key, err := CAOf(t, b, host).KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	out["the CA's key"] = keyLine(t, key)
	for _, role := range cluster.RoleData.Roles() {
		bundle, err := PKI(b, host).Bundle(role)
		if err != nil {
			t.Fatal(err)
		}
		out["key "+string(role)] = keyLine(t, bundle.KeyPEM)
	}
	if conf, err := os.ReadFile(b.Host(host).Path("/var/lib/pgha/backup/pgbackrest.conf")); err == nil { // backups are on
		for _, secret := range pgbackrest.ExtractSecrets(string(conf)) {
			out["secret of backups"] = []byte(secret) // in a directory there is one
		}
	}
	return out
}

// passwords collects every text of a JSON value that is long enough to be one.
func passwords(out Secrets, name string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for k, x := range v {
			passwords(out, name+" "+k, x)
		}
	case []any:
		for i, x := range v {
			passwords(out, fmt.Sprint(name, " ", i), x)
		}
	case string:
		if len(v) >= 16 {
			out[name] = []byte(v)
		}
	}
}

// keyLine is a line of a private key's PEM form that no other file has.
func keyLine(t *testing.T, data []byte) []byte {
	t.Helper()
	block, _ := pem.Decode(data)
	if block == nil {
		t.Fatal("a key is not PEM")
	}
	return []byte(strings.Split(string(pem.EncodeToMemory(block)), "\n")[2]) // the first of its lines is the same for all keys of a kind
}

// AddToken adds a join token.
func (s Secrets) AddToken(t *testing.T, name, text string) {
	t.Helper()
	tok, err := cluster.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	s[name], s[name+"'s secret"] = []byte(text), []byte(tok.Secret)
}

// places say which file of a data node may hold which secret, and the most that
// its mode may allow. No other file holds any, on a witness none at all.
var places = []struct {
	path, secret string
	mode         fs.FileMode
}{
	{"/var/lib/pgha/pki/sealing.key", "the sealing key", 0o600},
	{"/var/lib/pgha/pki/*.pem", "key *", 0o600},
	{"/var/lib/pgha/patroni/patroni.yml*", "password *", 0o640}, // of root and PostgreSQL's group
	{"/var/lib/pgha/stats-password", "password stats_page", 0o600},
	{"/var/lib/pgha/backup/pgbackrest.conf", "secret of backups", 0o640},
	{"/var/lib/pgha/backup/pgbackrest.conf.former-*", "secret of backups", 0o640},
}

// roots is what a host has of its own.
var roots = []string{"/var/lib/pgha", "/etc/pgha", "/var/log/pgha", "/run", "/dev/shm"}

// FindSecrets looks for secrets in all files of a host, in the command lines and
// environments of its processes and in what its daemons have printed. It returns
// where they are that they should not be; in its own places a data node's own
// count as hidden.
func FindSecrets(t *testing.T, b *testbed.Bed, host string, isData bool, secrets Secrets) []string {
	t.Helper()
	var found []string
	files, wanted := 0, newSearch(secrets)
	base := b.Host(host).Path("/")
	for _, dir := range roots {
		err := filepath.WalkDir(filepath.Join(base, dir), func(file string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				return nil // a draft that became a file
			}
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(file)
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if err != nil {
				return err
			}
			files++
			info, err := d.Info()
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			if err != nil {
				return err
			}
			name := "/" + strings.TrimPrefix(strings.TrimPrefix(file, base), "/")
			for _, what := range wanted.in(data) {
				if !(isData && belongs(name, what, info.Mode())) {
					found = append(found, fmt.Sprintf("%s (mode %04o) of %s holds %s", name, info.Mode().Perm(), host, what))
				}
			}
			return nil
		})
		if err != nil {
			t.Fatalf("search %s of %s: %v", dir, host, err)
		}
	}
	if files < 10 {
		t.Fatalf("there are %d files on %s to search", files, host)
	}
	found = append(found, findInProcesses(t, b, host, secrets)...)
	said, err := b.Output(host)
	if err != nil {
		t.Fatal(err)
	}
	for what, v := range secrets {
		if bytes.Contains([]byte(b.Stderr(host)), v) || bytes.Contains(said, v) && !bytes.Contains(said, []byte(`"join_token"`)) {
			found = append(found, "pgha on "+host+" has printed "+what)
		}
	}
	slices.Sort(found)
	return found
}

// In returns the names of those that are in data.
func (s Secrets) In(data []byte) []string { return newSearch(s).in(data) }

// search finds many texts in one pass: a database's files are large.
type search struct {
	secrets Secrets
	begins  [1 << 16][]string // by the first two bytes: whose they are
}

func newSearch(secrets Secrets) *search {
	s := &search{secrets: secrets}
	for what, v := range secrets {
		i := int(v[0])<<8 | int(v[1])
		s.begins[i] = append(s.begins[i], what)
	}
	return s
}

// in returns the names of those that are in data.
func (s *search) in(data []byte) (found []string) {
	for i := 0; i+1 < len(data); i++ {
		for _, what := range s.begins[int(data[i])<<8|int(data[i+1])] {
			if bytes.HasPrefix(data[i:], s.secrets[what]) && !slices.Contains(found, what) {
				found = append(found, what)
			}
		}
	}
	return found
}

// Drafted is the file that a draft is about to become, and any other as it is.
func Drafted(name string) string {
	if draft, _, ok := strings.Cut(path.Base(name), ".tmp-"); ok {
		return path.Join(path.Dir(name), strings.TrimPrefix(draft, "."))
	}
	return name
}

func belongs(name, what string, mode fs.FileMode) bool {
	name = Drafted(name)
	for _, p := range places {
		if ok, _ := path.Match(p.path, name); !ok {
			continue
		}
		if ok, _ := path.Match(p.secret, what); ok && mode.Perm()&^p.mode == 0 {
			return true
		}
	}
	return false
}

// findInProcesses looks at what those see who may list processes, and root.
func findInProcesses(t *testing.T, b *testbed.Bed, host string, secrets Secrets) (found []string) {
	t.Helper()
	procs, err := b.Host(host).Processes()
	if err != nil {
		t.Fatal(err)
	}
	looked := 0
	for _, p := range procs {
		env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.PID))
		if err != nil {
			continue // it has ended
		}
		looked++
		args := p.Cmdline
		if len(args) > 1 && args[1] == "join" {
			args = args[:len(args)-1] // in the foreground it lives on with the token, which is used up
		}
		shown := append([]byte(strings.Join(args, "\x00")+"\x00"), env...)
		for what, v := range secrets {
			if bytes.Contains(shown, v) {
				found = append(found, fmt.Sprintf("process %s of %s shows %s", p.Comm, host, what))
			}
		}
	}
	if looked < 2 {
		t.Errorf("only %d processes of %s could be looked at", looked, host)
	}
	return found
}
