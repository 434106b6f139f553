package bundle

import (
	"encoding/base64"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestRedact(t *testing.T) {
	const password = "0123456789abcdefGHIJ"
	r := newRedactor(map[string]string{password: "patroni", "short": "x", "": ""})
	for _, tc := range []struct{ name, in, want string }{
		{"nothing", "node n1 is a short text, token of n2", "node n1 is a short text, token of n2"},
		{"a known password", "it is " + password + "!", "it is [redacted]!"},
		{"as it is sent", "got " + base64.StdEncoding.EncodeToString([]byte("patroni:"+password)), "got [redacted]"},
		{"in YAML", "restapi:\n  password: 'x y'\n  port: 1", "restapi:\n  password: [redacted]\n  port: 1"},
		{"in JSON", `{"password":"x\"y","a":1}`, `{"password":[redacted],"a":1}`},
		{"in a connection string", "host=a password=x user=b", "host=a password=[redacted] user=b"},
		{"in an address", "postgres://app:x@10.0.0.1/db", "postgres://app:[redacted]10.0.0.1/db"},
		{"in SQL", "ALTER ROLE a PASSWORD 'x y' LOGIN", "ALTER ROLE a PASSWORD [redacted] LOGIN"},
		{"in a pg_hba rule", "host all all all ldap ldapbindpasswd=x", "host all all all ldap ldapbindpasswd=[redacted]"},
		{"a parameter that is none", "password_encryption: scram-sha-256", "password_encryption: scram-sha-256"},
		{"a token", "pgha join pgha1_ahuwu3aq2er7 now", "pgha join [redacted] now"},
		{"a verifier", "SCRAM-SHA-256$4096:abc$def:ghi x", "[redacted] x"},
		{"a hash", "user pgha password $5$abcdefgh$0123456789abc", "user pgha password [redacted]"},
		{"a header", "Authorization: Bearer abcdefghijklmnop", "Authorization: Bearer [redacted]"},
		{"the key of a store, in the environment", `archive_command: AWS_SECRET_ACCESS_KEY=ab/c+d wal-g push %p`,
			`archive_command: AWS_SECRET_ACCESS_KEY=[redacted] wal-g push %p`},
		{"as an option", "az storage upload --account-key ab+c== --file %p", "az storage upload --account-key [redacted] --file %p"},
		{"in its address", "curl https://x/y?sv=1&sig=ab%2Bc&x=1", "curl https://x/y?sv=1&sig=[redacted]&x=1"},
		{"in JSON inside JSON", `"v":"{\"archive_command\":\"AZURE_STORAGE_KEY=\\\"ab+c\\\" x?sv=1\u0026sig=ab%2Bc\"}"`,
			`"v":"{\"archive_command\":\"AZURE_STORAGE_KEY=[redacted] x?sv=1\u0026sig=[redacted]"}"`},
		{"words about it", "the secret access was refused -- retry", "the secret access was refused -- retry"},
		{"a private key", "a\n-----BEGIN EC PRIVATE KEY-----\nMHc\n-----END EC PRIVATE KEY-----\nb", "a\n[redacted]\nb"},
		{"half a private key", "a\n-----BEGIN PRIVATE KEY-----\nMHc", "a\n[redacted]"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if diff := cmp.Diff(tc.want, string(r.redact([]byte(tc.in)))); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}
