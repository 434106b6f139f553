package doctor

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"pgha/internal/base/fsx"
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// sharedPath matches the paths below which every user may read everything.
var sharedPath = regexp.MustCompile(`/usr/(?:lib/python3[.\d]*|lib/postgresql|share/postgresql|share/zoneinfo)(?:/\w[\w.+-]*)*`)

// checkReach returns the first directory that keeps postgres from its programs or files. The daemon repairs pgha's own directories.
func checkReach(cfg config.File, p config.Paths, symptoms string) error {
	user, exists := lookupUser(patroni.OSUser)
	if !exists {
		return nil
	}
	dirs := []string{cfg.Postgres.BinDir, "/usr/bin", debianModules, filepath.Dir(p.Lib), filepath.Dir(p.Log), filepath.Dir(p.Run)}
	for _, pattern := range []string{
		"/usr/lib/*-linux-gnu", filepath.Join(cfg.Postgres.BinDir, "../lib"),
		fmt.Sprintf("/usr/share/postgresql/%d/timezonesets", cfg.PGMajor()),
	} {
		found, _ := filepath.Glob(pattern) // a malformed pattern finds nothing
		dirs = append(dirs, found...)
	}
	if !fsx.IsWithin(p.Lib, cfg.Postgres.DataDir) {
		dirs = append(dirs, filepath.Dir(cfg.Postgres.DataDir))
	}
	for _, path := range sharedPath.FindAllString(symptoms, -1) {
		dirs = append(dirs, filepath.Clean(path))
	}
	for _, m := range namedModule.FindAllStringSubmatch(symptoms, -1) { // Python takes a closed directory for an empty package
		dirs = append(dirs, filepath.Join(debianModules, strings.ReplaceAll(m[1], ".", "/")))
	}
	for _, dir := range dirs {
		if err := checkWay("/", dir, user); err != nil {
			return err
		}
	}
	return nil
}

// checkWay checks each directory from root to dir. It ends below the first one that others can change, because they could redirect
// the command there.
func checkWay(root, dir string, user syscall.Credential) error {
	path := root
	for name := range strings.SplitSeq(dir, "/") {
		path = filepath.Join(path, name)
		var st unix.Stat_t
		if unix.Stat(path, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR {
			return nil
		}
		if who := findDeniedClass(st, user); who != "" && !hasACL(path) {
			change := who + "+x"
			if sharedPath.FindString(path) == path { // the directories below are probably closed too
				change = "-R " + who + "+rX"
			} else if fsx.IsWithin("/usr", path) { // Python and PostgreSQL list their directories
				change = who + "+rx"
			}
			cause := fmt.Errorf("the user postgres cannot enter %s, which has mode %04o", path, st.Mode&0o7777)
			return remedy.With(cause, "chmod "+change+" "+remedy.Quote(path))
		}
		if st.Uid != 0 || st.Mode&0o002 != 0 || st.Mode&0o020 != 0 && isInGroup(user, st.Gid) {
			return nil
		}
	}
	return nil
}

// findDeniedClass returns chmod's letter for the class of a user who may not enter a directory, or "".
func findDeniedClass(dir unix.Stat_t, user syscall.Credential) string {
	who, bit := "o", uint32(0o001)
	if dir.Uid == user.Uid {
		who, bit = "u", 0o100
	} else if isInGroup(user, dir.Gid) {
		who, bit = "g", 0o010
	}
	if dir.Mode&bit != 0 {
		return ""
	}
	return who
}

func isInGroup(user syscall.Credential, gid uint32) bool {
	return user.Gid == gid || slices.Contains(user.Groups, gid)
}

// hasACL reports whether the mode may not tell who has access.
func hasACL(path string) bool {
	size, err := unix.Getxattr(path, "system.posix_acl_access", nil)
	return err == nil && size > 0
}
