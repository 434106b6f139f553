package pgbackrest

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// A SAS token states its expiry; an account key has none.
func TestKeyExpiry(t *testing.T) {
	for secret, want := range map[string]string{
		"a2V5c2U9MjAyNw==":                "",
		"sv=2024-11-04&sr=c&sig=x%2Fy%3D": "",
		"?sv=2024-11-04&se=2027-01-02T03%3A04%3A05Z&sr=c&sig=x%2Fy%3D": "2027-01-02T03:04:05Z",
		"se=2027-01-02T03:04Z&sig=x":                                   "2027-01-02T03:04:00Z",
		"se=2027-01-02&sig=x":                                          "2027-01-02T00:00:00Z",
		"se=soon&sig=x":                                                "",
	} {
		got := ""
		if at := (Key{Secret: secret}).Expiry(); !at.IsZero() {
			got = at.Format(time.RFC3339)
		}
		if got != want {
			t.Errorf("%s ends at %q, want %q", secret, got, want)
		}
	}
}

func TestParseStore(t *testing.T) {
	for _, tc := range []struct {
		text  string
		store Store
		want  string // canonical form, if it differs from text
		err   string
	}{
		{text: "file:///mnt/nfs", store: Store{Kind: Directory, Path: "/mnt/nfs"}},
		{text: "file:///mnt//my%20nfs/", store: Store{Kind: Directory, Path: "/mnt/my nfs"}, want: "file:///mnt/my%20nfs"},
		{text: "azure://acme/backups", store: Store{Kind: Azure, Path: "/", Account: "acme", Bucket: "backups"}},
		{text: "azure://acme/backups/pg/eu", store: Store{Kind: Azure, Path: "/pg/eu", Account: "acme", Bucket: "backups"}},
		{text: "s3://acme-pg?region=eu-west-1", store: Store{Kind: S3, Path: "/", Bucket: "acme-pg", Region: "eu-west-1"}},
		{
			text: "s3://acme/pg?ca=%2Fetc%2Fca.pem&endpoint=minio.acme.example%3A9000&region=x&style=path",
			store: Store{Kind: S3, Path: "/pg", Bucket: "acme", Region: "x",
				Endpoint: "minio.acme.example:9000", PathStyle: true, CA: "/etc/ca.pem"},
		},
		{text: "", err: "a repository URL is"},
		{text: "/mnt/nfs", err: "a repository URL is"},
		{text: "ftp://host/dir", err: `not "ftp://"`},
		{text: "file://mnt/nfs", err: "file:///mnt/nfs"},
		{text: "file:///", err: "directory of its own"},
		{text: "file:///mnt?region=x", err: "region"},
		{text: "file:///mnt/a%0Ab", err: "is invalid"},
		{text: "azure://acme", err: "name one"},
		{text: "azure://Acme_1/backups", err: "not an Azure storage account"},
		{text: "azure://acme/backups?region=x", err: "region"},
		{text: "azure://acme:hunter2@host/backups", err: "must not contain a key"},
		{text: "azure://acme/backups?sig=hunter2", err: "must not contain a key"},
		{text: "azure://acme/backups?key=hunter2", err: "have no option"},
		{text: "s3://acme.backups?region=here", err: "bucket without dots"},
		{text: "azure://acme:hunter2%", err: "URL is invalid"},
		{text: "s3://acme", err: "region=REGION"},
		{text: "s3://acme?region=a&region=b", err: "twice"},
		{text: "s3://acme?region=a&endpoint=10.0.0.1", err: "an IP address would not match"},
		{text: "s3://acme?region=a&endpoint=https://x", err: "HOST"},
		{text: "s3://acme?region=a&style=host", err: "style"},
		{text: "s3://acme?region=a&ca=ca.pem", err: "absolute"},
	} {
		got, err := ParseStore(tc.text)
		if tc.err != "" {
			if err == nil || !strings.Contains(err.Error(), tc.err) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%s: got the error %v, want one with %q", tc.text, err, tc.err)
			}
			continue
		}
		if diff := cmp.Diff(tc.store, got); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got):\n%s", tc.text, err, diff)
		}
		if tc.want == "" {
			tc.want = tc.text
		}
		if got.String() != tc.want {
			t.Errorf("%s is written as %s, want %s", tc.text, got, tc.want)
		}
	}
}

func mustParseStore(t *testing.T, text string) Store {
	t.Helper()
	s, err := ParseStore(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRender(t *testing.T) {
	for _, tc := range []struct {
		name string
		repo Repo
		want string // the options of the repository
	}{
		{"a disk of this host", Repo{Store: mustParseStore(t, "file:///var/lib/pgha/backup/repo"), RetentionDays: 3}, `
repo1-path=/var/lib/pgha/backup/repo/ID
repo1-type=posix
repo1-retention-full-type=time
repo1-retention-full=3
repo1-bundle=y`},
		{"a mount", Repo{Store: mustParseStore(t, "file:///mnt/nfs"), Passphrase: "open sesame", RetentionDays: 14}, `
repo1-path=/mnt/nfs/ID
repo1-type=posix
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=open sesame
repo1-retention-full-type=time
repo1-retention-full=14
repo1-bundle=y`},
		{"Azure", Repo{Store: mustParseStore(t, "azure://acme/backups"), Passphrase: "p", Key: Key{Secret: "a2V5=="}, RetentionDays: 14}, `
repo1-path=/ID
repo1-type=azure
repo1-azure-account=acme
repo1-azure-container=backups
repo1-azure-key=a2V5==
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=p
repo1-retention-full-type=time
repo1-retention-full=14
repo1-bundle=y`},
		{"Azure with a token, in another cloud",
			Repo{Store: mustParseStore(t, "azure://acme/backups/pg?endpoint=blob.core.chinacloudapi.cn"),
				Passphrase: "p", Key: Key{Secret: "?sv=2022&sig=x%3D"}, RetentionDays: 14}, `
repo1-path=/pg/ID
repo1-type=azure
repo1-azure-account=acme
repo1-azure-container=backups
repo1-azure-key-type=sas
repo1-azure-key=sv=2022&sig=x%3D
repo1-azure-endpoint=blob.core.chinacloudapi.cn
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=p
repo1-retention-full-type=time
repo1-retention-full=14
repo1-bundle=y`},
		{"S3", Repo{Store: mustParseStore(t, "s3://acme/pg?region=eu-west-1"),
			Passphrase: "p", Key: Key{ID: "AKIA", Secret: "s"}, RetentionDays: 14}, `
repo1-path=/pg/ID
repo1-type=s3
repo1-s3-bucket=acme
repo1-s3-region=eu-west-1
repo1-s3-key=AKIA
repo1-s3-key-secret=s
repo1-s3-endpoint=s3.eu-west-1.amazonaws.com
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=p
repo1-retention-full-type=time
repo1-retention-full=14
repo1-bundle=y`},
		{"a server of one's own that speaks as S3",
			Repo{Store: mustParseStore(t, "s3://acme?region=x&endpoint=minio:9000&style=path&ca=/etc/ca.pem"),
				Passphrase: "p", Key: Key{ID: "i", Secret: "s"}, RetentionDays: 14}, `
repo1-path=/ID
repo1-type=s3
repo1-s3-bucket=acme
repo1-s3-region=x
repo1-s3-key=i
repo1-s3-key-secret=s
repo1-s3-endpoint=minio
repo1-s3-uri-style=path
repo1-storage-port=9000
repo1-storage-ca-file=/etc/ca.pem
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=p
repo1-retention-full-type=time
repo1-retention-full=14
repo1-bundle=y`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			tc.repo.Number, tc.repo.ID = 1, "ID"
			got, err := Config{Repos: []Repo{tc.repo}, DataDir: "/data", SocketDir: "/run/pg",
				Port: 5442, LockDir: "/run/lock", Processes: 2}.Render()
			if err != nil {
				t.Fatal(err)
			}
			want := "# Written by pgha: changes are lost.\n[global]" + tc.want + `
lock-path=/run/lock
process-max=2
start-fast=y
compress-type=zst
compress-level=1
log-level-file=off

[global:archive-push]
io-timeout=5
protocol-timeout=15
log-level-console=warn

[main]
pg1-path=/data
pg1-port=5442
pg1-socket-path=/run/pg
`
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// The errors must not contain secrets.
func TestRenderRejectsInvalidConfig(t *testing.T) {
	for _, tc := range []struct {
		name   string
		modify func(c *Config)
		want   string
	}{
		{"no repository", func(c *Config) { c.Repos = nil }, "no repository"},
		{"two of one number", func(c *Config) { c.Repos = append(c.Repos, c.Repos[0]) }, "two repositories 3"},
		{"no number", func(c *Config) { c.Repos[0].Number = 0 }, "number"},
		{"nothing is kept", func(c *Config) { c.Repos[0].RetentionDays = 0 }, "at least one day"},
		{"no directory of its own", func(c *Config) { c.Repos[0].ID = "" }, "of its own"},
		{"not encrypted", func(c *Config) { c.Repos[0].Passphrase = "" }, "encrypted"},
		{"a passphrase with an option", func(c *Config) { c.Repos[0].Passphrase = "hunter2\nrepo1-path=/" }, "passphrase"},
		{"a key with an option", func(c *Config) { c.Repos[0].Key.Secret = "hunter2\nx=y" }, "key"},
		{"no key", func(c *Config) { c.Repos[0].Key = Key{} }, "key"},
		{"a store that is none", func(c *Config) { c.Repos[0].Store = Store{} }, "unknown repository type"},
		{"a relative directory", func(c *Config) { c.DataDir = "data" }, `"data"`},
	} {
		c := Config{
			Repos: []Repo{{Number: 3, Store: mustParseStore(t, "azure://acme/backups"), ID: "ID",
				Passphrase: "hunter2", Key: Key{Secret: "hunter2"}, RetentionDays: 1}},
			DataDir: "/data", SocketDir: "/run", LockDir: "/lock",
		}
		if _, err := c.Render(); err != nil {
			t.Fatal(err)
		}
		tc.modify(&c)
		if _, err := c.Render(); err == nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got the error %v, want one with %q", tc.name, err, tc.want)
		}
	}
}

// Patroni splits the command without a shell.
func TestPushCommandNeedsNoShell(t *testing.T) {
	got := PushCommand("/var/lib/pgha/backup/pgbackrest.conf")
	if want := "/usr/bin/timeout -k 5 600 /usr/bin/pgbackrest --config=/var/lib/pgha/backup/pgbackrest.conf --stanza=main archive-push %p"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
