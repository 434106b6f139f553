package pki

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"pgha/internal/base/fsx"
)

const (
	caFile     = "ca.crt"
	dirMode    = 0o711
	caMode     = 0o644
	bundleMode = 0o600
)

// Owner is the user and group that a bundle belongs to.
type Owner struct{ UID, GID int }

// Dir is a node's certificate directory, with ca.crt (0644) and one ROLE.pem (0600) per role. Its mode is 0711, so that the
// PostgreSQL and HAProxy users can open their own file but not list the others. They must also be able to traverse the parent
// directories.
type Dir struct {
	Path   string
	Owners map[Role]Owner // defaults to this process's user
}

// BundlePath returns the path of a role's bundle, whether or not it exists.
func (d Dir) BundlePath(r Role) string { return filepath.Join(d.Path, string(r)+".pem") }

// CAPath returns the path of the CA certificate, whether or not it exists.
func (d Dir) CAPath() string { return filepath.Join(d.Path, caFile) }

// Bundle reads the bundle of a role. The error wraps fs.ErrNotExist if there is none, and otherwise names the file and the problem.
func (d Dir) Bundle(r Role) (Bundle, error) {
	data, err := os.ReadFile(d.BundlePath(r))
	if err != nil {
		return Bundle{}, fmt.Errorf("read %s bundle: %w", r, err)
	}
	b, err := ParseBundle(data)
	if err != nil {
		return Bundle{}, fmt.Errorf("read %s: %w", d.BundlePath(r), err)
	}
	return b, nil
}

// WriteBundle replaces the bundle of a role atomically, mode 0600, owned as
// Owners says; it makes the directory when it is missing. It refuses a bundle
// that ParseBundle refuses or that was signed for another role.
func (d Dir) WriteBundle(r Role, b Bundle) error {
	data := b.Encode()
	parsed, err := ParseBundle(data)
	if err != nil {
		return fmt.Errorf("write %s bundle: %w", r, err)
	}
	id, err := IdentityOf(parsed.Leaf)
	if err != nil {
		return fmt.Errorf("write %s bundle: %w", r, err)
	}
	if id.Role != r {
		return fmt.Errorf("write %s bundle: certificate is for role %q", r, id.Role)
	}
	if err := d.ensureDir(); err != nil {
		return err
	}
	uid, gid := fsx.KeepOwner, fsx.KeepOwner
	if o, ok := d.Owners[r]; ok {
		uid, gid = o.UID, o.GID
	}
	return fsx.WriteFile(d.BundlePath(r), data, bundleMode, uid, gid)
}

// TrustPEM returns the contents of ca.crt: the trusted CA certificates, signing CA first. Any other content is an error. The
// error wraps fs.ErrNotExist if the file is missing.
func (d Dir) TrustPEM() ([]byte, error) {
	data, err := os.ReadFile(d.CAPath())
	if err != nil {
		return nil, fmt.Errorf("read CA certificate: %w", err)
	}
	if _, _, err := parseTrust(data); err != nil {
		return nil, fmt.Errorf("read %s: %w", d.CAPath(), err)
	}
	return data, nil
}

// CACert returns the signing CA's PEM certificate. It fails like [Dir.TrustPEM].
func (d Dir) CACert() ([]byte, error) {
	trust, err := d.TrustPEM()
	if err != nil {
		return nil, err
	}
	return SigningCert(trust)
}

// WriteCA atomically replaces ca.crt (mode 0644), creating the directory if needed. It accepts only CA certificates of a single cluster.
func (d Dir) WriteCA(trustPEM []byte) error {
	if _, _, err := parseTrust(trustPEM); err != nil {
		return fmt.Errorf("write CA certificate: %w", err)
	}
	if err := d.ensureDir(); err != nil {
		return err
	}
	return fsx.WriteFile(d.CAPath(), trustPEM, caMode, fsx.KeepOwner, fsx.KeepOwner)
}

// ensureDir creates the directory. The chmod overrides the umask and any existing mode.
func (d Dir) ensureDir() error {
	if err := os.MkdirAll(d.Path, dirMode); err != nil {
		return fmt.Errorf("create certificate directory: %w", err)
	}
	if err := os.Chmod(d.Path, dirMode); err != nil {
		return fmt.Errorf("set mode of certificate directory: %w", err)
	}
	return fsx.SyncDir(filepath.Dir(d.Path))
}

// Verify checks that the CA and bundle on disk match each other and the given cluster, node and role, and that only the owner can
// read the key. The error shows the actual and expected values, and may wrap ErrOtherCluster or fs.ErrNotExist. Expiry is left to
// NeedsRenewal.
func (d Dir) Verify(clusterID, node string, r Role) error {
	trust, err := d.TrustPEM()
	if err != nil {
		return err
	}
	cas, caCluster, err := parseTrust(trust)
	if err != nil {
		return fmt.Errorf("read %s: %w", d.CAPath(), err)
	}
	if caCluster != clusterID {
		return fmt.Errorf("%s: %w: found %s, want %s", d.CAPath(), ErrOtherCluster, caCluster, clusterID)
	}
	if err := d.checkAccess(r); err != nil {
		return err
	}
	b, err := d.Bundle(r)
	if err != nil {
		return err
	}
	path := d.BundlePath(r)
	id, err := IdentityOf(b.Leaf)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	want := Identity{ClusterID: clusterID, Node: node, Role: r}
	if id.ClusterID != clusterID {
		return fmt.Errorf("%s: %w: found %s, want %s", path, ErrOtherCluster, id, want)
	}
	if id != want {
		return fmt.Errorf("%s: certificate is for %s, want %s", path, id, want)
	}
	ca, err := findIssuer(b.Leaf, cas)
	if err != nil {
		return fmt.Errorf("%s does not chain to %s: %w", path, d.CAPath(), err)
	}
	if bundledCA, err := parseCert(b.CAPEM); err != nil || !bytes.Equal(bundledCA.Raw, ca.Raw) {
		return fmt.Errorf("%s contains a different CA certificate than %s", path, d.CAPath())
	}
	return nil
}

// checkAccess checks that a bundle has the mode and owner that WriteBundle sets.
func (d Dir) checkAccess(r Role) error {
	path := d.BundlePath(r)
	st, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("check %s bundle: %w", r, err)
	}
	if m := st.Mode().Perm(); m&0o077 != 0 {
		return fmt.Errorf("%s has mode %04o, want %04o: its key is accessible to other users", path, m, fs.FileMode(bundleMode))
	}
	sys, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return fmt.Errorf("check owner of %s: not supported on this platform", path)
	}
	want, ok := d.Owners[r]
	if !ok {
		want = Owner{UID: os.Geteuid(), GID: os.Getegid()}
	}
	if have := (Owner{UID: int(sys.Uid), GID: int(sys.Gid)}); have != want {
		return fmt.Errorf("%s belongs to %d:%d, want %d:%d", path, have.UID, have.GID, want.UID, want.GID)
	}
	return nil
}
