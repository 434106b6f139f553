package pgbackrest

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// Kind is a storage type.
type Kind string

// The storage types, named by their URL scheme.
const (
	Directory Kind = "file"  // local or mounted
	Azure     Kind = "azure" // Blob Storage
	S3        Kind = "s3"    // Amazon S3 or compatible
	SFTP      Kind = "sftp"  // any SSH server
)

// StoreForms lists the URLs of all kinds, for messages.
const StoreForms = "sftp://USER@HOST/PATH, azure://ACCOUNT/CONTAINER, s3://BUCKET?region=REGION or file:///DIRECTORY"

// IsObjectStorage reports whether the store needs an access key from its provider, and can keep versions of its files.
func (k Kind) IsObjectStorage() bool { return k == Azure || k == S3 }

// Store is the storage location that holds repositories: a directory, container or bucket. It contains no secret.
type Store struct {
	Kind Kind
	Path string // absolute, in the directory tree, the container or the bucket

	Account string // Azure only
	Bucket  string // S3 bucket or Azure container
	Region  string // S3 only
	User    string // SFTP only

	// Endpoint is the server's host name, with a port unless it is the usual one; "" means the provider's default.
	Endpoint string
	// PathStyle puts the bucket or account in the request path instead of the host name.
	PathStyle bool
	// CA is a file of CA certificates to verify the server with; "" means the system's CAs.
	CA string
}

var (
	accountRE = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	bucketRE  = regexp.MustCompile(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)
	regionRE  = regexp.MustCompile(`^[a-z0-9-]{1,40}$`)
	// Host names only: Debian 12's pgBackRest ignores IP addresses in certificates.
	endpointRE = regexp.MustCompile(`^([A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?\.)*[A-Za-z]([A-Za-z0-9-]*[A-Za-z0-9])?(:[1-9][0-9]{0,4})?$`)
)

// ParseStore parses azure://ACCOUNT/CONTAINER[/PATH], s3://BUCKET[/PATH]?region=REGION, sftp://USER@HOST[:PORT]/PATH or
// file:///DIRECTORY. The first two also accept endpoint=HOST[:PORT], style=path and ca=FILE.
func ParseStore(text string) (Store, error) {
	if scpFormRE.MatchString(text) {
		return Store{}, errors.New("name an SSH server's directory without a colon before the path: " + sftpForm)
	}
	if !strings.HasPrefix(text, "file:") && !strings.HasPrefix(text, "sftp:") && LooksLikeKey(text) {
		return Store{}, errors.New("the repository URL must not contain a key: use azure://ACCOUNT/CONTAINER, " +
			"and pass the key with --key-file FILE")
	}
	u, err := url.Parse(text)
	if err != nil {
		// The error of net/url repeats the text, which may hold a key.
		return Store{}, errors.New("the repository URL is invalid: write a % as %25, and use " + StoreForms)
	}
	s := Store{Kind: Kind(u.Scheme), Path: u.Path}
	if (u.User != nil || u.Fragment != "") && (s.Kind.IsObjectStorage() || s.Kind == Directory) {
		return Store{}, errors.New("the repository URL must not contain a key: enter the key at the prompt, or pass it in a file")
	}
	switch s.Kind {
	case SFTP:
		if err := s.parseSFTP(u); err != nil {
			return Store{}, err
		}
	case Directory:
		if u.Host != "" {
			return Store{}, fmt.Errorf("a directory URL needs three slashes: file:///%s%s", u.Host, u.Path)
		}
	case Azure:
		s.Account = u.Host
		var rest string
		s.Bucket, rest, _ = strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		s.Path = "/" + rest
	case S3:
		s.Bucket = u.Host
	default:
		hint := fmt.Sprintf("not %q", u.Scheme+"://") // the rest may contain a key
		if u.Scheme == "" && u.User == nil {
			hint = fmt.Sprintf("such as file:///%s", strings.TrimPrefix(cmp.Or(u.Path, "mnt/backups"), "/"))
		}
		return Store{}, fmt.Errorf("a repository URL is %s, %s", StoreForms, hint)
	}
	s.Path = path.Clean(cmp.Or(s.Path, "/"))
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Store{}, errors.New("the options after ? in a repository URL must have the form NAME=VALUE&NAME=VALUE")
	}
	for name, values := range query {
		value := values[len(values)-1]
		switch {
		case s.Kind == Directory || len(values) > 1:
			return Store{}, fmt.Errorf("%s is given twice, or for a directory, which has no settings", name)
		case name == "region" && s.Kind == S3:
			s.Region = value
		case name == "endpoint":
			s.Endpoint = value
		case name == "style" && value == "path":
			s.PathStyle = true
		case name == "ca":
			s.CA = value
		default:
			return Store{}, fmt.Errorf("%s repositories have no option %q: use endpoint=HOST, style=path, ca=FILE or, for S3, "+
				"region=REGION", s.Kind, name)
		}
	}
	return s, s.Validate()
}

// String is the inverse of [ParseStore].
func (s Store) String() string {
	u := url.URL{Scheme: string(s.Kind), Path: s.Path}
	switch s.Kind {
	case Azure:
		u.Host, u.Path = s.Account, path.Join("/", s.Bucket, s.Path)
	case S3:
		u.Host, u.Path = s.Bucket, strings.TrimSuffix(s.Path, "/")
	case SFTP:
		u.User, u.Host = url.User(s.User), s.Endpoint
		return u.String()
	}
	query := url.Values{}
	for name, value := range map[string]string{"region": s.Region, "endpoint": s.Endpoint, "ca": s.CA} {
		if value != "" {
			query.Set(name, value)
		}
	}
	if s.PathStyle {
		query.Set("style", "path")
	}
	u.RawQuery = query.Encode()
	return u.String()
}

// Validate reports all invalid fields.
func (s Store) Validate() error {
	check := func(ok bool, format string, args ...any) error {
		if ok {
			return nil
		}
		return fmt.Errorf(format, args...)
	}
	errs := []error{check(path.IsAbs(s.Path) && path.Clean(s.Path) == s.Path && isConfigValue(s.Path),
		"the repository path %q is invalid", s.Path)}
	switch s.Kind {
	case Directory:
		errs = append(errs, check(s.Path != "/", "name a directory of its own for backups, such as file:///srv/backups"))
		return errors.Join(errs...)
	case SFTP:
		return errors.Join(append(errs, s.validateSFTP())...)
	case Azure:
		errs = append(errs, check(accountRE.MatchString(s.Account),
			"%q is not an Azure storage account name: use 3 to 24 lowercase letters and digits", s.Account),
			check(bucketRE.MatchString(s.Bucket), "%q is not a container: name one, such as azure://ACCOUNT/CONTAINER", s.Bucket))
	case S3:
		errs = append(errs,
			check(bucketRE.MatchString(s.Bucket), "%q is not a bucket: name one, such as s3://BUCKET?region=REGION", s.Bucket),
			check(s.PathStyle || !strings.Contains(s.Bucket, "."), "%q: %s", s.Bucket, msgBucketWithDots),
			check(regionRE.MatchString(s.Region), "%q is not a region: add ?region=REGION", s.Region))
	default:
		errs = append(errs, fmt.Errorf("unknown repository type %q", s.Kind))
	}
	if strings.Contains(s.Endpoint, "://") {
		return errors.New("write the endpoint without a scheme, as HOST or HOST:PORT; the server must use TLS, so http is impossible")
	}
	return errors.Join(append(errs,
		check(s.Endpoint == "" || endpointRE.MatchString(s.Endpoint),
			"the endpoint %q is not HOST or HOST:PORT with a host name: an IP address would not match the certificate", s.Endpoint),
		check(s.CA == "" || (path.IsAbs(s.CA) && isConfigValue(s.CA)), "ca=%s is not the absolute path of a file", s.CA))...)
}

// isConfigValue reports whether s is safe in pgBackRest's configuration file, which has no quoting.
func isConfigValue(s string) bool {
	return s != "" && strings.TrimSpace(s) == s && !slices.ContainsFunc([]rune(s), unicode.IsControl)
}

// NeedsCIFS reports whether the store is a directory on a file system that may lack symbolic links.
// It reads the mount table, because statfs blocks while a file server is unreachable.
func (s Store) NeedsCIFS() bool {
	if s.Kind != Directory {
		return false
	}
	mounts, _ := os.ReadFile("/proc/self/mounts") // without the table, pgBackRest's default applies
	return needsCIFS(string(mounts), s.Path)
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\134`, `\`)

func needsCIFS(mounts, dir string) bool {
	var deepest, fsType string
	for line := range strings.Lines(mounts) {
		fields := strings.Split(line, " ")
		if len(fields) < 3 {
			continue
		}
		point := strings.TrimSuffix(mountEscapes.Replace(fields[1]), "/") + "/"
		if strings.HasPrefix(dir+"/", point) && len(point) >= len(deepest) {
			deepest, fsType = point, fields[2]
		}
	}
	switch fsType {
	case "cifs", "smb3", "fuse", "autofs": // autofs: a share that is mounted on first use
		return true
	case "fuse.ceph-fuse", "fuse.glusterfs": // POSIX file systems keep the directory fsync, which the type cifs omits
		return false
	}
	return strings.HasPrefix(fsType, "fuse.")
}
