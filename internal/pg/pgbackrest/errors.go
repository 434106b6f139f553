package pgbackrest

import (
	"errors"
	"fmt"
	"html"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"pgha/internal/base/run"
)

// Error is a failure of a pgBackRest command.
type Error struct {
	Command string
	Code    int      // exit status; 0 if pgBackRest reported success
	Message string   // for the operator, with a remedy
	Output  string   // pgBackRest's output, for logs
	Found   Evidence // see [EvidenceIn]

	deniedPath  string // see [DeniedPath]
	keyRejected bool
}

// Error returns Message, which is self-contained.
func (e *Error) Error() string { return e.Message }

// IsKeyRejected reports whether a different access key might succeed.
func (e *Error) IsKeyRejected() bool { return e.keyRejected }

// DeniedPath returns the path that the user postgres may not access, if that is why a command failed with err. Otherwise it returns "".
func DeniedPath(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.deniedPath
	}
	return ""
}

// deniedActionRE matches what pgBackRest was not permitted to do. quotedPathRE finds the path in that.
var (
	deniedActionRE = re(`unable to ([^\n':]*'/[^\n]*?): \[13\] Permission denied`)
	quotedPathRE   = re(`^[^']*'(/[^']*)'`)
)

// findDeniedPath returns the path in output that matches deniedActionRE.
func findDeniedPath(output string) string {
	action := deniedActionRE.FindStringSubmatch(output)[1]
	if path := quotedPathRE.FindStringSubmatch(action); path != nil {
		return path[1]
	}
	return ""
}

// IsBlockMapUnreadable reports whether a backup's copy process found a file of the repository short, damaged or missing. These
// processes read only block maps there. pgBackRest 2.55 itself writes a short map if VACUUM empties a file during a backup.
func (e *Error) IsBlockMapUnreadable() bool { return blockMapRE.MatchString(e.Output) }

var blockMapRE = regexp.MustCompile(`(?m)ERROR: \[(029|055|095)\]: raised from local-|raised from local-\d+ protocol: unexpected eof$`)

const msgKeyRejected = "the repository refuses the key: the key is wrong, has expired, or lacks write permission"

const (
	sshKeyRejected    = "the SSH server refuses the user or the key; its log has the reason"
	msgSSHKeyRejected = sshKeyRejected + ". To see the line for authorized_keys, run pgha backup on with this URL and --dry-run"
)

const (
	msgHierarchicalNamespace = "the storage account has a hierarchical namespace (Data Lake Storage), in which pgBackRest cannot list " +
		"or delete backups and WAL: use an account without a hierarchical namespace"
	msgBucketWithDots = "pgBackRest cannot verify the TLS certificate for a bucket name with dots: use a bucket without dots, " +
		"or style=path with pgBackRest 2.58 or later"
)

// The cause and the remedy of pgBackRest's error 045.
const (
	MsgConflictingWAL = "the archive has conflicting WAL (error 045), because these hosts were reverted to snapshots " +
		"or another server writes to this archive"
	ConflictRemedy = "to get the archived commits back, see pgha help vm-backups; to keep the present data, run pgha backup on " +
		"with a new path; on a cloned VM, run pgha backup off"
)

// Exit statuses of pgBackRest that callers check.
const (
	CodeNoPrimary = 56 // the local PostgreSQL is down or a replica
	CodeLocked    = 50 // another pgBackRest holds the lock
	CodeStopped   = 63 // terminated
	// CodeFileMissing also results from a missing configuration file.
	CodeFileMissing = 55

	codeFormat       = 29
	codeHTTPRefusal  = 39 // by S3 or Azure
	codeCrypto       = 95
	codeNotInstalled = 127 // shell convention
)

// errorRule maps an exit status or output pattern to a message.
type errorRule struct {
	code    int            // 0: any
	pattern *regexp.Regexp // nil: any
	message string         // $1 is the pattern's first group; see also quotedLine
}

// quotedLine stands in a message for the line that the pattern has matched. A rule that covers several causes needs it.
const quotedLine = "{line}"

// unexplained is the message of a rule that keeps later rules from guessing.
const unexplained = ""

// errorRules are tried in order. Patterns come first, because all archiving failures share one exit status and only the text has
// the cause. A certificate that cannot be verified is a CryptoError too.
var errorRules = []errorRule{
	{0, re(`'sftp' is not allowed for|not built with SFTP|invalid option 'repo\d+-sftp`), msgNoSFTP},
	{0, re(`configured fingerprint \(repo-sftp-host-fingerprint\)`), "the SSH server's host key has changed, so nothing is sent to it: " +
		"to compare and accept the new key, run pgha backup on with this URL"},
	{0, re(`public key authentication failed`), msgSSHKeyRejected},
	{0, re(`Failed getting banner`), msgSSHRefusesConnections},
	{0, re(`Unable to exchange encryption keys`), "the SSH server offers no algorithm that pgBackRest knows: " +
		"add curve25519-sha256 to its KexAlgorithms, and aes256-ctr to its Ciphers"},
	{0, re(`init (of )?libssh2_sftp session`), "the SSH server admits the key, but starts no SFTP: check that SFTP is enabled for this " +
		"user, that the user's password has not expired, and that no login script prints text"},
	{0, re(`unable to (sync|move|remove) [^\n]*sftp error \[3\]`), "the SSH server denies a request that backups need ({line}): " +
		"let that user sync, rename and remove files"},
	{0, re(`unable to [^\n]*sftp error \[3\]`), "the SSH server denies access ({line}): create the directory for that user, and let it " +
		"write there; in a chroot, name its path from there"},
	// These are libssh2's failures to send, to stay connected and to receive.
	{0, re(`libssh2 error \[-(7|13|43)\]`), "the connection to the SSH server was lost: check that server and the network, " +
		"and repeat the command"},
	// OpenSSH has one code for a full disk, an exceeded quota and an I/O error.
	{0, re(`unable to (write|sync|close|open|create) [^\n]*sftp error \[(4|14|15)\]`),
		"the SSH server cannot write ({line}): check its free space and the user's quota first"},
	{0, re(`TLS error \[[^\n]*(wrong version number|unknown protocol|packet length too long|record layer failure)`),
		"the repository's server does not use TLS on that port ({line}), and pgBackRest needs it: give the server a certificate"},
	{0, re(`unable to get local issuer certificate|self.signed certificate`),
		"the repository's certificate is signed by an unknown CA: add ca=FILE"},
	{0, re(`unable to find hostname .* in certificate`), "the repository's certificate is for another name: " +
		"use the host name in the certificate"},
	{0, re(`unable to set user-defined CA`), "the repository's CA file cannot be read: check ca=FILE on each data node"},
	{0, re(`certificate has expired|certificate is not yet valid`),
		"the repository's TLS certificate has expired or is not valid yet: check this host's clock, or renew the certificate"},
	{0, re(`unable to verify certificate presented by ([^\n]*)`),
		"the repository's TLS certificate is invalid ($1): replace it, or check ca=FILE"},
	{0, re(`unable to find child 'NextContinuationToken'.* 'ListVersionsResult'`), msgTooManyVersions},
	{0, re(`RFC-2818 forbids dots`), msgBucketWithDots},
	{0, re(`DirectoryIsNotEmpty|not permitted on a non-empty directory`), msgHierarchicalNamespace},
	{0, re(`base64 (size|invalid|last|'=')|invalid key/value in query`),
		"the Azure key is incomplete or malformed: copy it again from the portal"},
	{0, re(`key/value found outside of section|CryptoError`), msgWrongPassphrase},
	{0, re(`do not match (the )?(stanza|database)|exist but do not match the database`),
		"the repository holds another database at this path: choose another path"},
	{0, re(`already exists in the repo\d+ archive with a different checksum`), MsgConflictingWAL + ": " + ConflictRemedy},
	{0, re(`ContainerNotFound`), "the container does not exist: create it with Azure's tools, or choose another"},
	{0, re(`NoSuchBucket`), "the bucket does not exist: create it, or choose another"},
	{0, re(`AuthorizationFailure|AuthorizationSourceIPMismatch`), "Azure denies access from this host: allow its address or subnet " +
		"in the storage account's firewall and in the SAS, and check that public network access or a private endpoint is enabled"},
	{0, re(`KeyBasedAuthenticationNotPermitted`),
		"the storage account does not allow shared key access: allow it, use --identity, or pass a user delegation SAS with --key-file"},
	{0, re(`RequestTimeTooSkewed|Request date header too old`), "this host's clock differs too much from the repository's: " +
		"correct the clock"},
	{0, re(`Authorization\w+Mismatch|AuthenticationFailed|InvalidAccessKeyId|SignatureDoesNotMatch|` +
		`AccessDenied|ExpiredToken|\b40[13] \((Forbidden|Unauthorized)`), msgKeyRejected},
	{0, re(`for greeting key 'version'`), "the data nodes have different versions of pgBackRest, which are incompatible: " +
		"upgrade both hosts to the same Debian release, and upgrade the package pgbackrest on both"},
	{0, re(`No space left on device|Disk quota exceeded`),
		"a disk is full ({line}): free up space there, or shorten the retention if it holds the repository"},
	{0, re(`unable to create symlink '([^\n']*/latest)'[^\n]*(not supported|not permitted|not implemented)`),
		"the file system does not support the symbolic link $1: name an SMB share by its mount point, or mount it with mfsymlinks"},
	{0, re(`unable to execute '[^\n]*Permission denied`), unexplained}, // a mount option is as likely as the mode
	{0, deniedActionRE,
		"the user postgres is not permitted to $1: correct the owner or mode of that path and its directory; " + msgSharedDirectory},
	{0, re(`Read-only file system`), "a directory is read-only ({line}): check that it is mounted read-write, " +
		"and is below /mnt, /srv, /media or /var/backups or listed in sandbox.writable in /etc/pgha/pgha.yml"},
	// These precede the next rule, which would blame the repository for a failed connection to PostgreSQL.
	{CodeNoPrimary, re(`DbConnectError[^\n]*failed: ([^\n]+)`), "PostgreSQL does not answer ($1): see pgha status"},
	{CodeNoPrimary, nil, "PostgreSQL does not answer or is not a primary: see pgha status"},
	// pgBackRest asks for a "NULL result" if the session has ended between two queries.
	{0, re(`server closed the connection unexpectedly|terminating connection (due to (admin|immediate|unexpected)|because of crash)|` +
		`NULL result required to complete request`),
		"PostgreSQL ended the session, as it does in a switchover, a failover or a restart: see pgha status, and repeat the command"},
	{0, re(`unable to get address for|timeout connecting to|timeout after \d+ms waiting for|unable to connect to|HostConnectError|ServiceError`),
		"the repository does not answer ({line}): check the network and the repository's address"},
	{0, re(`timeout before standby`), "the replica did not replay the WAL up to the backup's start in time: see its lag in pgha status"},
	{0, re(`backup set .* is not valid`), "there is no such backup: see pgha backup list"},
	{0, re(`cannot be expired until another full backup`), "the only full backup cannot be deleted: take another one first"},
	{0, re(`missing file '[^\n]*(archive|backup)\.info' for read`),
		"the repository is empty at this path: it was not set up, is not mounted, or its files were deleted"},
	{0, re(`process on '([^'\n]+)' terminated unexpectedly \[0\]`), // the relay to that node ends without an error
		"pgBackRest lost its connection to $1: see pgha status, and repeat the command"},
	{CodeLocked, re(`Resource temporarily unavailable|another pgBackRest process`), "a backup is already running: wait until it has finished"},
	{codeNotInstalled, re(`error while loading shared libraries|symbol lookup error`), unexplained},
	{codeNotInstalled, nil, "pgBackRest is not installed: install the package pgbackrest"},
	{codeCrypto, nil, msgWrongPassphrase},
	{27, re(`no database found`), "PostgreSQL does not answer there: see pgha status"},
	{38, nil, "PostgreSQL is running in that directory: stop it before restoring"},
	{40, nil, "the directory is not empty: choose another one"},
	{CodeStopped, nil, "pgBackRest was interrupted: repeat the command"},
	{68, nil, "PostgreSQL does not archive its WAL: see archive_mode and archive_command in pgha config"},
	{82, nil, "WAL does not arrive in the repository, as happens when that is full. The primary's log has the cause: pgha logs postgres"},
}

// msgSharedDirectory follows advice to change a repository's owner, which would lock out the hosts that can use it now.
const msgSharedDirectory = "but if another host can use that directory, keep the owner, and give postgres the same UID as there " +
	"(pgha help backups)"

const msgWrongPassphrase = "this passphrase does not open the repository: use its original passphrase, or choose another path"

func re(pattern string) *regexp.Regexp { return regexp.MustCompile(`(?s)` + pattern) }

// newError translates a command's exit status and output. If no rule explains them, the message only quotes pgBackRest.
func newError(command string, code int, output string) *Error {
	output = sanitize(output)
	e := &Error{Command: command, Code: code, Output: output}
	rule := findErrorRule(code, output)
	e.keyRejected = rule.message == msgKeyRejected
	switch {
	case rule.message == unexplained:
		e.Message = fmt.Sprintf("pgBackRest %s failed (error %d): %s", command, code, quoteCause(output))
	// With a wrong passphrase pgBackRest fails earlier, at the info file.
	case rule.message == msgWrongPassphrase && (command == "archive-get" || command == "restore") && !strings.Contains(output, ".info"):
		e.Message = "a file in the repository is damaged and cannot be decrypted"
	case rule.pattern == nil:
		e.Message = rule.message
	default:
		match := rule.pattern.FindStringSubmatchIndex(output)
		line, _, _ := strings.Cut(output[strings.LastIndexByte(output[:match[0]], '\n')+1:], "\n")
		expanded := string(rule.pattern.ExpandString(nil, rule.message, output, match))
		e.Message = strings.Replace(expanded, quotedLine, quoteCause(line), 1)
	}
	if reason := serverReason(output); reason != "" {
		e.Message += " (the server says: " + reason + ")"
	}
	if rule.pattern == deniedActionRE {
		e.deniedPath = findDeniedPath(output)
	}
	return e
}

func findErrorRule(code int, output string) errorRule {
	for _, rule := range errorRules {
		if (rule.code == 0 || rule.code == code) && (rule.pattern == nil || rule.pattern.MatchString(output)) {
			return rule
		}
	}
	return errorRule{message: unexplained}
}

// garbledRE matches the bytes that pgBackRest quotes from a file decrypted with a wrong passphrase.
var garbledRE = regexp.MustCompile(`(?s)(key/value found outside of section)( at line \d+)?:.*?(\n\s*HINT|$)`)

// badQueryRE matches pgBackRest's error for a malformed SAS, which repeats the whole key.
var badQueryRE = regexp.MustCompile(`invalid key/value '.*' in query '.*`)

// sanitize removes keys, file contents and control characters.
func sanitize(output string) string {
	output = garbledRE.ReplaceAllString(output, "$1$3")
	output = badQueryRE.ReplaceAllString(output, "invalid key/value in query")
	output = secretRE.ReplaceAllString(output, "${1}<redacted>")
	return strings.TrimSpace(strings.Map(func(r rune) rune {
		if r == '\n' || unicode.IsPrint(r) && r != unicode.ReplacementChar {
			return r
		}
		return -1
	}, output))
}

// loggedErrorRE matches a pgBackRest error in a shared log, with the preceding warnings, which give the cause for each
// repository. Continuation lines are indented.
var loggedErrorRE = regexp.MustCompile(`(?:` + logPrefix + `WARN: .*\n(?: +.*\n)*)*` + logPrefix + `ERROR: \[(\d+)\]: .*(?:\n +.*)*`)

// logPrefix matches the time and the process number, with which newer versions of pgBackRest begin these lines.
const logPrefix = `(?:[\d-]+ [\d:.]+ P\d+ +)?`

// ArchiveGetError returns the last archive-get failure in a PostgreSQL log, or nil.
func ArchiveGetError(log string) error {
	all := loggedErrorRE.FindAllStringSubmatch(log, -1)
	if len(all) == 0 {
		return nil
	}
	last := all[len(all)-1]
	code, _ := strconv.Atoi(last[1]) // only digits match
	return newError("archive-get", code, last[0])
}

var (
	// queryRE matches the text of a failed query, which has several lines. PostgreSQL's reason follows it.
	queryRE = regexp.MustCompile(`(unable to \w+ query) '(?s:.*?)': `)
	// exchangeRE matches the headers and the content of a failed HTTP request.
	exchangeRE = regexp.MustCompile(`(?s):?\s*\*\*\* Path/Query \*\*\*.*`)
	// reasonRE matches the code of an error of S3 or Azure, and the first line of its message.
	reasonRE = regexp.MustCompile(`<Code>([\w.]{1,100})</Code>(?:\s*<Message>([^<\n]{1,300}))?`)
	// adviceRE matches pgBackRest's hints and its warning about the retention. They are guesses, or name options that pgha sets.
	adviceRE = regexp.MustCompile(`(?m)^( *HINT: |.*WARN: option '\S+retention).*\n?`)
	levelRE  = regexp.MustCompile(`ERROR: \[\d+\]: |WARN: `)
)

// serverReason returns what S3 or Azure has answered to a failed request, or "".
func serverReason(output string) string {
	match := reasonRE.FindStringSubmatch(output)
	if match == nil {
		return ""
	}
	message := strings.TrimRight(sanitize(html.UnescapeString(match[2])), ". ")
	return strings.TrimSuffix(match[1]+": "+strings.ReplaceAll(message, "\n", " "), ": ")
}

// quoteCause returns the words of output that state the cause. For an error of one repository, that is a warning or a nested error.
func quoteCause(output string) string {
	output = queryRE.ReplaceAllString(output, "$1: ")
	output = exchangeRE.ReplaceAllString(output, "")
	return levelRE.ReplaceAllString(run.Excerpt(adviceRE.ReplaceAllString(output, "")), "")
}
