package pgbackrest

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// badContent matches the errors of a file that was read, but cannot be decrypted or decompressed. Exit statuses would not do: an
// unreachable repository, which says nothing about its files, shares them.
const badContent = `(?:zst error: \[-(?:10|14|16|2\d|3\d|7\d)\]|unexpected eof in compressed data|unable to flush|cipher header)`

const (
	walPath   = `(\d+-\d+)/[0-9A-F]{16}/([0-9A-F]{24})-`
	labelPath = `(\d{8}-\d{6}F(?:_\d{8}-\d{6}[DI])?)/`
)

var (
	unfetchedWALRE = regexp.MustCompile(`repo(\d+): ` + walPath + `.*` + badContent)
	unrestoredRE   = regexp.MustCompile(badContent + `|does not match expected checksum|unable to open missing file '[^']*` + labelPath +
		`|unable to load backup manifest.*\n\s*(?:Checksum|Format|JsonFormat)Error`)
	invalidFileRE = regexp.MustCompile(`INFO: (?:invalid checksum|invalid size|file missing|invalid result .*` + badContent + `)`)
	walPathRE     = regexp.MustCompile(walPath)
	labelPathRE   = regexp.MustCompile(labelPath)
)

// DamagedWALIn returns the files that archive-get has found damaged, according to its output or to PostgreSQL's log.
func DamagedWALIn(log string) (found Evidence) {
	for _, m := range unfetchedWALRE.FindAllStringSubmatch(log, -1) {
		repo, _ := strconv.Atoi(m[1]) // only digits match
		found = append(found, Suspicion{Cause: DamagedWAL, Repo: repo, Archive: m[2], WAL: m[3]})
	}
	return found
}

// EvidenceIn returns what the failure of a restore, a verification or a fetch of WAL has proved.
func EvidenceIn(err error) Evidence {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return nil
	}
	return slices.Concat(e.Found, DamagedWALIn(e.Output))
}

// suspectListed suspects a backup only if the repository still lists it. Files are also missing from a share that was unmounted.
func suspectListed(listed []Backup, repo int, label string) Evidence {
	i := slices.IndexFunc(listed, func(b Backup) bool { return b.Repo == repo && b.Label == label })
	if i < 0 {
		return nil
	}
	return Evidence{SuspectFiles(listed[i])}
}

// parseVerifyLog returns the damage that the command verify has logged. Its summary names no WAL file, and counts failed reads too.
func parseVerifyLog(log string, repo int, listed []Backup) (found Evidence) {
	for line := range strings.Lines(log) {
		if m := verifiedBackupRE.FindStringSubmatch(line); m != nil && m[2] == "manifest missing" {
			found = append(found, suspectListed(listed, repo, m[1])...)
		}
		if !invalidFileRE.MatchString(line) {
			continue
		}
		if m := walPathRE.FindStringSubmatch(line); m != nil {
			found = append(found, Suspicion{Cause: DamagedWAL, Repo: repo, Archive: m[1], WAL: m[2]})
		} else if m := labelPathRE.FindStringSubmatch(line); m != nil {
			found = append(found, suspectListed(listed, repo, m[1])...)
		}
	}
	return slices.Compact(found)
}
