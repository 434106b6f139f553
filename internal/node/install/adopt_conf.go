package install

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

var configFileRE = regexp.MustCompile(`"(?:--)?config[-_]file=([^"]+)"`)

// findConf returns the postgresql.conf that the server of a data directory ran with:
// Debian keeps it in /etc/postgresql.
func (s singleUser) findConf(info patroni.DataDirInfo) (string, error) {
	inside := filepath.Join(s.dir, "postgresql.conf")
	if text, err := fsx.ReadFile(inside); err == nil && strings.HasPrefix(string(text), adoptedHeader) {
		return inside, nil // an adoption that was interrupted
	}
	// Use the file from the last start, unless it lies in a data directory, which may be another server's.
	if text, err := postgres.ReadDataFile(s.dir, "postmaster.opts"); err == nil {
		if m := configFileRE.FindStringSubmatch(string(text)); m != nil && isFile(m[1]) &&
			!isFile(filepath.Join(filepath.Dir(m[1]), "PG_VERSION")) {
			return m[1], nil
		}
	}
	for _, name := range []string{inside, filepath.Join(s.dir, "postgresql.base.conf")} {
		if isFile(name) {
			return name, nil
		}
	}
	debian := filepath.Join("/etc/postgresql", fmt.Sprint(info.Major), filepath.Base(s.dir), "postgresql.conf")
	if _, err := os.Stat(debian); err == nil {
		return debian, nil
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read settings of the adopted PostgreSQL: %w", err)
	}
	return os.DevNull, nil
}

// variableRE matches a line of Debian's "environment" file. Values may be quoted.
var variableRE = regexp.MustCompile(`^\s*([a-zA-Z0-9_.-]+)\s*[=\s]\s*(?:'((?:[^'\\]|''|\\.)*)'|([^\s'#]+))\s*(?:#.*)?$`)

// Environment returns the server's variables from Debian's "environment" file, next to postgresql.conf.
func Environment(dir string) map[string]string {
	text, err := postgres.ReadDataFile(dir, "postmaster.opts")
	m := configFileRE.FindStringSubmatch(string(text))
	if err != nil || m == nil {
		return nil
	}
	text, err = fsx.ReadFile(filepath.Join(filepath.Dir(m[1]), "environment"))
	if err != nil {
		return nil
	}
	env := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if v := variableRE.FindStringSubmatch(strings.TrimRight(line, "\r\n")); v != nil {
			value := strings.ReplaceAll(escapedRE.ReplaceAllString(v[2], "$1"), "''", "'") + v[3]
			if config.CheckEnvVar(v[1], value) == nil {
				env[v[1]] = value
			}
		}
	}
	return env
}

var escapedRE = regexp.MustCompile(`\\(.)`)

func isFile(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.Mode().IsRegular()
}
