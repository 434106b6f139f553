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

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/testbed"
)

// PKI is a host's certificate directory, seen from the test.
func PKI(b *testbed.Bed, host string) pki.Dir {
	return pki.Dir{Path: b.Host(host).Path("/var/lib/pgha/pki")}
}

// Decode parses the JSON output of a command.
func Decode(t *testing.T, text string, v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), v); err != nil {
		t.Fatalf("read %s: %v", text, err)
	}
}

// encryptionKey decrypts the secrets on a data node's disk.
type encryptionKey struct {
	key       cluster.SealingKey
	clusterID string
	keyText   []byte
}

func loadEncryptionKey(t *testing.T, b *testbed.Bed, host string) encryptionKey {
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
	return encryptionKey{key, id, bytes.TrimSpace(readFile(t, file))}
}

func readFile(t *testing.T, file string) []byte {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// LoadCA decrypts the cluster's CA with a data node's key.
func LoadCA(t *testing.T, b *testbed.Bed, host string) *pki.CA {
	t.Helper()
	s := loadEncryptionKey(t, b, host)
	key, err := cluster.DecryptCAKey(s.key, s.clusterID, readFile(t, b.Host(host).Path("/var/lib/pgha/pki/ca.key.sealed")))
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

// Secrets maps a name for failure messages to a value that must not leak.
type Secrets map[string][]byte

// LoadSecrets returns a data node's secrets: all cluster passwords, the encryption key, the CA key and the node's private keys.
func LoadSecrets(t *testing.T, b *testbed.Bed, host string) Secrets {
	t.Helper()
	s := loadEncryptionKey(t, b, host)
	plain, err := cluster.Decrypt(s.key, s.clusterID, "secrets", readFile(t, b.Host(host).Path("/var/lib/pgha/secrets.sealed")))
	if err != nil {
		t.Fatal(err)
	}
	var fields map[string]any
	Decode(t, string(plain), &fields)
	out := Secrets{"the sealing key": s.keyText, "the sealing key, raw": s.key[:]}
	collectPasswords(out, "password", fields)
	if len(out["password patroni_rest"]) < 20 || len(out["password stats_page"]) < 20 {
		t.Fatalf("the secrets are not what they were: %d fields", len(fields))
	}
	for user, name := range map[string]string{cluster.PatroniRESTUser: "password patroni_rest",
		cluster.StatsPageUser: "password stats_page"} {
		out[name+", as it is sent"] = base64.StdEncoding.AppendEncode(nil, append([]byte(user+":"), out[name]...))
	}
	key, err := LoadCA(t, b, host).KeyPEM()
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
			out["secret of backups"] = []byte(secret) // a directory repository has a single secret
		}
	}
	return out
}

// collectPasswords adds every string in a JSON value that is long enough to be a password.
func collectPasswords(out Secrets, name string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for k, x := range v {
			collectPasswords(out, name+" "+k, x)
		}
	case []any:
		for i, x := range v {
			collectPasswords(out, fmt.Sprint(name, " ", i), x)
		}
	case string:
		if len(v) >= 16 {
			out[name] = []byte(v)
		}
	}
}

// keyLine returns a line that is unique to a PEM-encoded private key.
func keyLine(t *testing.T, data []byte) []byte {
	t.Helper()
	block, _ := pem.Decode(data)
	if block == nil {
		t.Fatal("a key is not PEM")
	}
	return []byte(strings.Split(string(pem.EncodeToMemory(block)), "\n")[2]) // keys of the same type share the first line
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

// allowedLocations lists which files of a data node may contain which secret, with the most permissive mode allowed. A witness
// may store none of the secrets.
var allowedLocations = []struct {
	path, secret string
	mode         fs.FileMode
}{
	{"/var/lib/pgha/pki/sealing.key", "the sealing key", 0o600},
	{"/var/lib/pgha/pki/*.pem", "key *", 0o600},
	{"/var/lib/pgha/spare/sealing.key", "the sealing key", 0o600},
	{"/var/lib/pgha/spare/*.pem", "key *", 0o600},
	{"/var/lib/pgha/patroni/patroni.yml*", "password *", 0o640}, // owned by root and PostgreSQL's group
	{"/var/lib/pgha/stats-password", "password stats_page", 0o600},
	{"/var/lib/pgha/backup/pgbackrest.conf", "secret of backups", 0o640},
	{"/var/lib/pgha/backup/pgbackrest.conf.former-*", "secret of backups", 0o640},
}

// hostDirs are the directories that are private to a lab host.
var hostDirs = []string{"/var/lib/pgha", "/etc/pgha", "/var/log/pgha", "/run", "/dev/shm"}

// FindSecrets returns the leaks of secrets in a host's files, process command lines and environments, and daemon output. On a
// data node, allowedLocations are not leaks.
func FindSecrets(t *testing.T, b *testbed.Bed, host string, isData bool, secrets Secrets) []string {
	t.Helper()
	var found []string
	files, scanner := 0, newSecretScanner(secrets)
	base := b.Host(host).Path("/")
	for _, dir := range hostDirs {
		err := filepath.WalkDir(filepath.Join(base, dir), func(file string, d fs.DirEntry, err error) error {
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				return nil // a temporary file was renamed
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
			for _, secretName := range scanner.scan(data) {
				if !(isData && isAllowedLocation(name, secretName, info.Mode())) {
					found = append(found, fmt.Sprintf("%s (mode %04o) of %s holds %s", name, info.Mode().Perm(), host, secretName))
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
	stdout, err := b.Output(host)
	if err != nil {
		t.Fatal(err)
	}
	for secretName, v := range secrets {
		if bytes.Contains([]byte(b.Stderr(host)), v) || bytes.Contains(stdout, v) && !bytes.Contains(stdout, []byte(`"join_token"`)) {
			found = append(found, "pgha on "+host+" has printed "+secretName)
		}
	}
	slices.Sort(found)
	return found
}

// FoundIn returns the names of the secrets that occur in data.
func (s Secrets) FoundIn(data []byte) []string { return newSecretScanner(s).scan(data) }

// secretScanner finds all secrets in a single pass, because database files are large.
type secretScanner struct {
	secrets  Secrets
	byPrefix [1 << 16][]string // secret names by the value's first two bytes
}

func newSecretScanner(secrets Secrets) *secretScanner {
	s := &secretScanner{secrets: secrets}
	for secretName, v := range secrets {
		i := int(v[0])<<8 | int(v[1])
		s.byPrefix[i] = append(s.byPrefix[i], secretName)
	}
	return s
}

// scan returns the names of the secrets that occur in data.
func (s *secretScanner) scan(data []byte) (found []string) {
	for i := 0; i+1 < len(data); i++ {
		for _, secretName := range s.byPrefix[int(data[i])<<8|int(data[i+1])] {
			if bytes.HasPrefix(data[i:], s.secrets[secretName]) && !slices.Contains(found, secretName) {
				found = append(found, secretName)
			}
		}
	}
	return found
}

// FinalPath returns the path to which a temporary file will be renamed. Other paths are returned unchanged.
func FinalPath(name string) string {
	if base, _, ok := strings.Cut(path.Base(name), ".tmp-"); ok {
		return path.Join(path.Dir(name), strings.TrimPrefix(base, "."))
	}
	return name
}

func isAllowedLocation(name, secretName string, mode fs.FileMode) bool {
	name = FinalPath(name)
	for _, p := range allowedLocations {
		if ok, _ := path.Match(p.path, name); !ok {
			continue
		}
		if ok, _ := path.Match(p.secret, secretName); ok && mode.Perm()&^p.mode == 0 {
			return true
		}
	}
	return false
}

// findInProcesses searches command lines, which process listings show, and environments, which root can read.
func findInProcesses(t *testing.T, b *testbed.Bed, host string, secrets Secrets) (found []string) {
	t.Helper()
	procs, err := b.Host(host).Processes()
	if err != nil {
		t.Fatal(err)
	}
	inspected := 0
	for _, p := range procs {
		env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.PID))
		if err != nil {
			continue // the process exited
		}
		inspected++
		args := p.Cmdline
		if len(args) > 1 && args[1] == "join" {
			args = args[:len(args)-1] // a foreground join still shows its spent token
		}
		visible := append([]byte(strings.Join(args, "\x00")+"\x00"), env...)
		for secretName, v := range secrets {
			if bytes.Contains(visible, v) {
				found = append(found, fmt.Sprintf("process %s of %s shows %s", p.Comm, host, secretName))
			}
		}
	}
	if inspected < 2 {
		t.Errorf("only %d processes of %s could be looked at", inspected, host)
	}
	return found
}
