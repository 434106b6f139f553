package pgbackrest

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	sftpForm = "sftp://USER@HOST[:PORT]/PATH"
	// firstSFTPRelease can delete directories there. 2.46 to 2.48 cannot, so no backup would expire.
	firstSFTPRelease = "2.49"

	msgNoSFTP = "this pgBackRest cannot use an SSH server, which needs " + firstSFTPRelease + " or later, as in Debian 13 or PGDG. " +
		"Upgrade it on all data nodes, or use a mounted directory (file:///DIRECTORY), Azure or S3: pgha help backups"
	msgSSHRefusesConnections = "the SSH server closes each connection at once. After several failed logins, OpenSSH does that for up " +
		"to ten minutes: correct what its log names, and wait"
)

var (
	sshUserRE = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._@+-]{0,127}$`)
	sshHostRE = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$`)
	// scpFormRE matches the way in which scp and rsync name a remote directory.
	scpFormRE = regexp.MustCompile(`^(?:sftp://)?[\w.-]+@[\w.-]+:(?:[^\d@][^@]*)?$`)
)

// parseSFTP fills in the fields that only an SSH server has.
func (s *Store) parseSFTP(u *url.URL) error {
	if _, hasPassword := u.User.Password(); hasPassword {
		return errors.New("the repository URL must not contain a password, because pgha logs in with a key of its own: use " + sftpForm)
	}
	if u.RawQuery != "" || u.Fragment != "" {
		return errors.New("an SSH server has no options: use " + sftpForm + ", and write ? as %3F and # as %23 in a path")
	}
	if u.Path == "" || strings.HasPrefix(path.Clean(u.Path), "/~") {
		return errors.New("name the directory by its whole path, as the command pwd of sftp prints it: " + sftpForm)
	}
	s.User, s.Endpoint = u.User.Username(), strings.TrimSuffix(strings.ToLower(u.Host), ":22")
	return nil
}

// sshServer returns the host and the port of an SSH server.
func (s Store) sshServer() (host, port string) {
	u := url.URL{Host: s.Endpoint}
	return u.Hostname(), cmp.Or(u.Port(), "22")
}

func (s Store) validateSFTP() error {
	host, port := s.sshServer()
	address, notAddress := netip.ParseAddr(host)
	number, notNumber := strconv.ParseUint(port, 10, 16)
	switch {
	case !sshUserRE.MatchString(s.User):
		return errors.New("the user on the SSH server is missing or invalid: use " + sftpForm)
	case !sshHostRE.MatchString(host) && (notAddress != nil || address.Zone() != ""), notNumber != nil, number == 0:
		return fmt.Errorf("%q is not a host with an optional port: use %s", s.Endpoint, sftpForm)
	}
	return nil
}

// IsSameServer reports whether an access key of the store may be sent to other, and a host key applies to both.
func (s Store) IsSameServer(other Store) bool {
	return s.Kind == other.Kind && s.Account == other.Account && s.Endpoint == other.Endpoint
}

// CheckRelease returns an error if a release of pgBackRest is known to be too old for the store.
func (s Store) CheckRelease(release string) error {
	if s.Kind == SFTP && release != "" && slices.Compare(parseRelease(release), parseRelease(firstSFTPRelease)) < 0 {
		return errors.New(strings.Replace(msgNoSFTP, "this pgBackRest", "pgBackRest "+release, 1))
	}
	return nil
}

func (s Store) sshAddress() string { return net.JoinHostPort(s.sshServer()) }

// renderSFTP sets the options of an SSH server. pgBackRest compares the fingerprint, so no file of known hosts matters.
func (r Repo) renderSFTP(option func(name string, value any), fileDir string) {
	host, port := r.Store.sshServer()
	option("type", "sftp")
	option("sftp-host", host)
	option("sftp-host-port", port)
	option("sftp-host-user", r.Store.User)
	option("sftp-private-key-file", sideFilePath(fileDir, r.Key.Secret))
	option("sftp-host-key-check-type", "fingerprint")
	option("sftp-host-key-hash-type", "sha256")
	option("sftp-host-fingerprint", fingerprintInHex(r.Key.ID))
}
