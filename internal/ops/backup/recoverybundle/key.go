package recoverybundle

import (
	"context"
	"encoding/base32"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

// RecoveryKey holds the location and secrets needed to restore a cluster after all its hosts are lost.
type RecoveryKey struct {
	Store     string           `json:"store"`
	ClusterID string           `json:"cluster"`
	Secrets   settings.Secrets `json:"secrets"`
	// State decrypts the recovery bundle. It is separate from the repository passphrase, because the PostgreSQL user knows that
	// and must not obtain the cluster's CA.
	State []byte `json:"state"`
	// Local marks the key of the repositories on the nodes' disks, which are not encrypted.
	Local bool `json:"local,omitempty"`
}

// keyPrefix starts a recovery key. Its number increases with every incompatible format.
const keyPrefix = "pgharecovery1_"

// maxKeyFragments is enough for a key with the largest CA that was wrapped at 20 characters.
const maxKeyFragments = 1600

// keyEncoding has letters and digits only: a double click selects the whole key.
var keyEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// String encodes the key as one word, with a checksum to detect typos.
func (k RecoveryKey) String() string {
	data, _ := json.Marshal(k) // cannot fail
	return keyPrefix + keyEncoding.EncodeToString(binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

// ParseRecoveryKey finds a key in a text that may contain other lines. Errors never quote the text.
func ParseRecoveryKey(text string) (k RecoveryKey, err error) {
	refuse := func(text string) (RecoveryKey, error) {
		return RecoveryKey{}, cluster.Errorf(cluster.CodeBadRequest, "%s", text)
	}
	words := strings.Fields(text)
	i := slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(w, "pgharecovery") })
	if i < 0 {
		return refuse("this is not a recovery key: a key begins with " + keyPrefix + " and is printed by pgha backup key")
	}
	if !strings.HasPrefix(words[i], keyPrefix) {
		return refuse("the recovery key is from another version of pgha: install that version or a later one")
	}
	// Terminals and mail clients wrap the key, so append words until the checksum matches.
	for end := i + 1; end <= min(i+maxKeyFragments, len(words)); end++ {
		data, isIntact := decodeKey(strings.Join(words[i:end], ""))
		if isIntact && json.Unmarshal(data, &k) == nil {
			return k, nil
		}
	}
	return refuse("the recovery key is incomplete or mistyped: copy it again, from " + keyPrefix + " to its end")
}

// decodeKey returns the JSON in an encoded key, and whether its checksum matches.
func decodeKey(word string) (data []byte, isIntact bool) {
	decoded, err := keyEncoding.DecodeString(strings.TrimPrefix(word, keyPrefix))
	if err != nil || len(decoded) <= crc32.Size {
		return nil, false
	}
	data, checksum := decoded[:len(decoded)-crc32.Size], decoded[len(decoded)-crc32.Size:]
	return data, binary.BigEndian.Uint32(checksum) == crc32.ChecksumIEEE(data)
}

// OpenRepository returns a runner and the repository number for a host that is not a node yet. It writes its files to dir, which
// user must be able to access. dataDir is the restore destination.
func (k RecoveryKey) OpenRepository(dir, dataDir string, user *syscall.Credential) (pgbackrest.Runner, int, error) {
	store, err := pgbackrest.ParseStore(k.Store)
	if err != nil {
		return pgbackrest.Runner{}, 0, err
	}
	if store.CA != "" && k.Secrets.CA == "" {
		if _, err := os.Stat(store.CA); err != nil {
			return pgbackrest.Runner{}, 0, cluster.Errorf(cluster.CodeConflict,
				"the repository's CA file %s is missing on this host: copy it to that path", store.CA)
		}
	}
	if st, err := os.Stat(store.Path); store.Kind == pgbackrest.Directory && (err != nil || !st.IsDir()) {
		return pgbackrest.Runner{}, 0, cluster.Errorf(cluster.CodeConflict,
			"there is no directory %s: mount the backup repository there, or name its new location with --store", store.Path)
	}
	locks := filepath.Join(dir, "locks")
	c := pgbackrest.Config{
		Repos: []pgbackrest.Repo{{Number: repository.External, Store: store, ID: k.ClusterID,
			Passphrase: k.Secrets.Passphrase, Key: k.Secrets.Key, CA: store.TrustedCA(k.Secrets.CA),
			RetentionDays: settings.MaxRetentionDays}},
		DataDir: dataDir, SocketDir: dir, Port: config.Default().Ports.Postgres, LockDir: locks, Processes: host.CPUs(), SideFileDir: dir,
	}
	text, err := c.Render()
	if err != nil {
		return pgbackrest.Runner{}, 0, err
	}
	path := filepath.Join(dir, "pgbackrest.conf")
	err = errors.Join(fsx.MakeDir(locks, 0o700, int(user.Uid), int(user.Gid)), c.WriteSideFiles(int(user.Gid)),
		fsx.WriteFile(path, []byte(text), 0o640, 0, int(user.Gid)))
	return pgbackrest.Runner{Config: path, User: user}, repository.External, err
}

// MovedTo returns the recovery key for a repository that was moved or copied to another location.
// hasKey says that the caller will supply the access key of that location.
func (k RecoveryKey) MovedTo(location string, hasKey bool) (RecoveryKey, error) {
	from, err := pgbackrest.ParseStore(k.Store)
	if err != nil {
		return k, err
	}
	to, err := pgbackrest.ParseStore(location)
	if err != nil {
		return k, err
	}
	isSameServer := to.IsSameServer(from)
	if to.CA != from.CA {
		k.Secrets.CA = to.ReadCA()
	}
	switch {
	case to.Kind == pgbackrest.Directory:
		k.Secrets.Key = pgbackrest.Key{}
	case k.Local:
		return k, errors.New("local backups are read from a directory: copy or mount them, and name it as file:///PATH")
	case to.Kind == pgbackrest.SFTP && !isSameServer && (hasKey || from.Kind == pgbackrest.SFTP):
		k.Secrets.Key.ID = "" // the former host key; a login discloses nothing of the private key
	case !hasKey && !isSameServer:
		// A SAS token would be disclosed to the other server.
		return k, fmt.Errorf("the recovery key has no access key for %s: add --key-file FILE, or --identity on Azure", to)
	}
	k.Store = to.String()
	return k, nil
}

// WithSAS returns a copy of k for [RecoveryKey.OpenRepository], in which a new SAS replaces a managed identity. The copy must not
// be stored.
func (k RecoveryKey) WithSAS(ctx context.Context, configDir string) (RecoveryKey, error) {
	if !k.Secrets.Key.IsIdentity() {
		return k, nil
	}
	sas, err := repository.NewSASScope(k.Store, k.Secrets).Request(ctx, configDir)
	if err != nil {
		return k, cluster.Errorf(cluster.CodeConflict, "%s\nWithout a managed identity, pass an access key with --key-file FILE", err)
	}
	k.Secrets.Key = pgbackrest.Key{Secret: sas.Token}
	return k, nil
}
