package pgbackrest

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Error is why pgBackRest did not do something.
type Error struct {
	Verb    string
	Code    int    // pgBackRest's; 0: it was successful by its own account
	Message string // for people, with what to do about it
	Said    string // its own words, for a log
}

// Error returns the message; it is complete without the rest.
func (e *Error) Error() string { return e.Message }

// RefusesKey says whether another key may open the store.
func (e *Error) RefusesKey() bool { return e.Message == refusesKey }

const refusesKey = "the store refuses the key: it is wrong, has ended, or may not write there"

const (
	hierarchicalNamespace = "the storage account has a hierarchical namespace (Data Lake Storage), in which pgBackRest cannot list " +
		"or delete backups and WAL: use an account without a hierarchical namespace"
	bucketWithDots = "pgBackRest cannot verify the TLS certificate for a bucket name with dots: use a bucket without dots, " +
		"or style=path with pgBackRest 2.58 or later"
)

// Codes of pgBackRest that others decide by.
const (
	CodeNoPrimary = 56 // this host's PostgreSQL does not run, or is a replica
	CodeLocked    = 50 // another pgBackRest does the same
	CodeStopped   = 63 // somebody has ended it

	codeCrypto   = 95
	notInstalled = 127 // as a shell says it
)

// meaning is what some words or a code of pgBackRest mean.
type meaning struct {
	code  int            // 0: any
	words *regexp.Regexp // nil: any
	say   string         // $1 is the first group of words
}

// meanings are looked through in this order. The words come first: for WAL that cannot
// be stored the code is always the same, and the reason is in the text. A certificate that
// cannot be verified is a CryptoError too.
var meanings = []meaning{
	{0, says(`unable to get local issuer certificate|self.signed certificate`), "the store's certificate is of an unknown authority: name the file with its authority, as ca=FILE"},
	{0, says(`unable to find hostname .* in certificate`), "the store's certificate is for another name: use the name that is in it"},
	{0, says(`unable to set user-defined CA`), "the file with the authority of the store's certificate cannot be read: look at ca=FILE, on each data node"},
	{0, says(`certificate has expired|certificate is not yet valid`),
		"the store's TLS certificate has expired or is not valid yet: check this host's clock, or renew the certificate"},
	{0, says(`unable to verify certificate presented by ([^\n]*)`),
		"the store's TLS certificate is invalid ($1): replace it, or check ca=FILE"},
	{0, says(`RFC-2818 forbids dots`), bucketWithDots},
	{0, says(`DirectoryIsNotEmpty|not permitted on a non-empty directory`), hierarchicalNamespace},
	{0, says(`base64 (size|invalid|last|'=')|invalid key/value in query`),
		"the Azure key is incomplete or malformed: copy it again from the portal"},
	{0, says(`key/value found outside of section|CryptoError`), wrongPassphrase},
	{0, says(`do not match (the )?(stanza|database)|exist but do not match the database`), "the store holds another database at this path: choose another path"},
	{0, says(`already exists in the repo\d+ archive with a different checksum`), "somebody else writes to this archive: WAL of another history is there. Give each cluster, and each clone of one, a path of its own"},
	{0, says(`ContainerNotFound`), "the container does not exist: create it with Azure's tools, or choose another"},
	{0, says(`NoSuchBucket`), "the bucket does not exist: create it, or choose another"},
	{0, says(`AuthorizationFailure|AuthorizationSourceIPMismatch`), "Azure denies access from this host: allow its address or subnet " +
		"in the storage account's firewall and in the SAS, and check that public network access or a private endpoint is enabled"},
	{0, says(`KeyBasedAuthenticationNotPermitted`),
		"the storage account does not allow shared key access: allow it, or pass a user delegation SAS with --key-file"},
	{0, says(`RequestTimeTooSkewed|Request date header too old`), "this host's clock differs too much from the store's: correct the clock"},
	{0, says(`Authorization\w+Mismatch|AuthenticationFailed|InvalidAccessKeyId|SignatureDoesNotMatch|` +
		`AccessDenied|ExpiredToken|\b40[13] \((Forbidden|Unauthorized)`), refusesKey},
	{0, says(`for greeting key 'version'`), "the data nodes have different versions of pgBackRest, which do not understand each other: bring both hosts to the same release of Debian, and upgrade the package pgbackrest on both"},
	{0, says(`No space left on device|Disk quota exceeded`), "there is no room left in the store: make room, or keep backups for a shorter time"},
	{0, says(`unable to create symlink '([^\n']*/latest)'[^\n]*(not supported|not permitted|not implemented)`),
		"the file system does not support the symbolic link $1: name an SMB share by its mount point, or mount it with mfsymlinks"},
	{0, says(`unable to ([^\n':]*'/[^\n]*?): \[13\] Permission denied`),
		"the user postgres is not permitted to $1: correct the owner or mode of that path and its directory"},
	{0, says(`Permission denied`), "PostgreSQL's user may not write there: give the directory to the user postgres"},
	{0, says(`Read-only file system`), "the directory is read-only: see that it is mounted to be written to, and lies below /mnt, /srv, /media or /var/backups, or is named in sandbox.writable in /etc/pgha/pgha.yml"},
	{0, says(`unable to get address for|timeout connecting to|timeout after \d+ms waiting for|unable to connect to|HostConnectError|ServiceError`), "the store does not answer: look at the network, and at the store's name"},
	{0, says(`backup set .* is not valid`), "there is no such backup: see pgha backup list"},
	{0, says(`cannot be expired until another full backup`), "it is the only full backup: make another one before it is removed"},
	{0, says(`archive\.info.*for read|backup\.info.*for read`), "the store is empty at this path: it was not set up, is not mounted, or somebody has removed what was there"},
	{CodeLocked, nil, "a backup runs there already: wait until it has ended"},
	{CodeNoPrimary, nil, "PostgreSQL does not answer there, or is no primary: see pgha status"},
	{notInstalled, nil, "pgBackRest is not installed: install the package pgbackrest"},
	{codeCrypto, nil, wrongPassphrase},
	{27, nil, "PostgreSQL does not answer there: see pgha status"},
	{38, nil, "PostgreSQL runs in that directory: stop it before it is restored"},
	{40, nil, "the directory is not empty: choose another one"},
	{CodeStopped, nil, "it was ended before it was done: repeat it"},
	{68, nil, "PostgreSQL does not archive its WAL: see archive_mode and archive_command in pgha config"},
	{82, nil, "PostgreSQL's WAL does not arrive in the store: see the log of PostgreSQL for why"},
}

const wrongPassphrase = "this passphrase does not open the repository: give the one with which it was made, or choose another path"

func says(pattern string) *regexp.Regexp { return regexp.MustCompile(`(?s)` + pattern) }

// failure tells what became of a verb that ended with this code and these words.
func failure(verb string, code int, said string) *Error {
	said = printable(said)
	e := &Error{Verb: verb, Code: code, Said: said}
	for _, m := range meanings {
		if (m.code == 0 || m.code == code) && (m.words == nil || m.words.MatchString(said)) {
			e.Message = m.say
			// With a wrong passphrase pgBackRest fails earlier, at the info file.
			if m.say == wrongPassphrase && (verb == "archive-get" || verb == "restore") && !strings.Contains(said, ".info") {
				e.Message = "a file in the repository is damaged and cannot be decrypted"
			} else if m.words != nil {
				e.Message = string(m.words.ExpandString(nil, m.say, said, m.words.FindStringSubmatchIndex(said)))
			}
			return e
		}
	}
	e.Message = fmt.Sprintf("pgBackRest cannot do %s (error %d): %s", verb, code, firstError(said))
	return e
}

// garbled begins what pgBackRest repeats of a file that it cannot read: whatever
// another passphrase has made of it.
var garbled = regexp.MustCompile(`(?s)(key/value found outside of section)( at line \d+)?:.*?(\n\s*HINT|$)`)

// badQuery matches pgBackRest's error for a malformed SAS, which repeats the whole key.
var badQuery = regexp.MustCompile(`invalid key/value '.*' in query '.*`)

// printable removes keys, the contents of files and control characters.
func printable(said string) string {
	said = garbled.ReplaceAllString(said, "$1$3")
	said = badQuery.ReplaceAllString(said, "invalid key/value in query")
	said = secretRE.ReplaceAllString(said, "${1}<redacted>")
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if r == '\n' || unicode.IsPrint(r) && r != unicode.ReplacementChar {
			return r
		}
		return -1
	}, said))
}

// toldRE is an error in a log that others write to as well, with the warnings before it, which
// say what is wrong with each repository. Further lines of them are indented.
var toldRE = regexp.MustCompile(`(?:WARN: .*\n(?: +.*\n)*)*ERROR: \[(\d+)\]: .*(?:\n +.*)*`)

// WhyNoWAL says why a server has got no WAL, by its log; nil where that does not say.
func WhyNoWAL(log string) error {
	all := toldRE.FindAllStringSubmatch(log, -1)
	if len(all) == 0 {
		return nil
	}
	last := all[len(all)-1]
	code, _ := strconv.Atoi(last[1]) // of digits
	return failure("archive-get", code, last[0])
}

var errorRE = regexp.MustCompile(`ERROR: \[\d+\]: (.*)`)

// queryErrorRE matches a failed query. PostgreSQL's reason follows the query's text, which has several lines.
var queryErrorRE = regexp.MustCompile(`ERROR: \[\d+\]: (.*unable to \w+ query) '(?s:.*?)': (.*)`)

// firstError is the line that says what was wrong.
func firstError(said string) string {
	if m := queryErrorRE.FindStringSubmatch(said); m != nil {
		return m[1] + ": " + m[2]
	}
	if m := errorRE.FindStringSubmatch(said); m != nil {
		return m[1]
	}
	line, _, _ := strings.Cut(said, "\n")
	return line
}
