package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

func fileRules() []Rule {
	return []Rule{
		{
			ID: "system-file-modes", Title: "Account files and password hashes are protected", Profile: Server,
			Why:  "write access gives root access, and readable hashes can be cracked",
			Refs: []string{"CIS Debian 12 1.1.0 7.1.1-10", "ANSSI R50", "Lynis FILE-7524"},
			Items: func(context.Context, *Host) ([]Item, error) {
				var items []Item
				for _, f := range []struct {
					name  string
					max   fs.FileMode
					group string
				}{
					{"passwd", 0o644, "root"},
					{"group", 0o644, "root"},
					{"shadow", 0o640, "shadow"},
					{"gshadow", 0o640, "shadow"},
				} {
					for _, path := range []string{"/etc/" + f.name, "/etc/" + f.name + "-"} {
						items = append(items, Perm{Path: path, Max: f.max, Owner: "root", Group: f.group})
					}
				}
				return append(items,
					Perm{Path: "/etc/shells", Max: 0o644, Owner: "root", Group: "root"},
					Perm{Path: "/etc/security/opasswd", Max: 0o600, Owner: "root", Group: "root"},
					Perm{Path: "/etc/security/opasswd.old", Max: 0o600, Owner: "root", Group: "root"},
				), nil
			},
		},
		fileScanRule("files-world-writable", "No files are world-writable", "one user can attack another through a world-writable file",
			[]string{"CIS Debian 12 1.1.0 7.1.11", "ANSSI R54", "Lynis FILE-6310"}, func(f scannedFile) bool {
				if f.mode&fs.ModeSymlink != 0 || f.mode.Perm()&0o002 == 0 {
					return false
				}
				return f.mode.IsRegular() || f.mode.IsDir() && f.mode&fs.ModeSticky == 0
			}),
		fileScanRule("files-unowned", "Every file has an owner", "the next account with that ID would inherit the files",
			[]string{"CIS Debian 12 1.1.0 7.1.12", "ANSSI R53"}, func(f scannedFile) bool { return f.unowned }),
		fileScanRule("files-setuid", "No setuid or setgid binaries except the distribution's", "each is a possible privilege escalation",
			[]string{"CIS Debian 12 1.1.0 7.1.13", "ANSSI R56"}, func(f scannedFile) bool {
				return f.mode.IsRegular() && f.mode&(fs.ModeSetuid|fs.ModeSetgid) != 0 &&
					!slices.Contains(knownSetuidPrograms, filepath.Base(f.path))
			}),
	}
}

// knownSetuidPrograms are Debian's and Ubuntu's setuid and setgid programs.
var knownSetuidPrograms = []string{
	"at", "bsd-write", "chage", "chfn", "chsh", "crontab", "dbus-daemon-launch-helper", "dotlockfile", "exim4", "expiry",
	"fusermount", "fusermount3", "gpasswd", "locate", "mlocate", "mount", "mount.nfs", "newgidmap", "newgrp", "newuidmap",
	"ntfs-3g", "passwd", "pam_extrausers_chkpwd", "ping", "pkexec", "plocate", "polkit-agent-helper-1", "postdrop", "postqueue",
	"pppd", "procmail", "screen", "ssh-agent", "ssh-keysign", "su", "sudo", "umount",
	"unix_chkpwd", "utempter", "wall", "write", "write.ul",
	"mount.cifs", "snap-confine", "su-rs", "sudo-rs", "sudo.ws",
}

type scannedFile struct {
	path    string
	mode    fs.FileMode
	unowned bool
}

// fileScanRule returns a rule that scans the root file system. It only reports, since the permissions may be deliberate, and is
// Strict because the scan is slow.
func fileScanRule(id, title, rationale string, refs []string, violates func(scannedFile) bool) Rule {
	label := strings.ReplaceAll(id, "-", " ")
	return Rule{
		ID: id, Title: title, Profile: Strict, Why: rationale, Refs: refs,
		Risk:  "nothing is changed: review the files that are listed",
		Items: findingsProbe(label, "none", func(ctx context.Context, h *Host) ([]string, error) { return h.scanFiles(ctx, violates) }),
	}
}

// excludedDirs are kernel file systems and data directories. Databases and containers have their own conventions and may hold
// millions of files.
var excludedDirs = []string{"/proc", "/sys", "/dev", "/run", "/tmp", "/var/tmp", "/var/lib/postgresql",
	"/var/lib/docker", "/var/lib/containerd", "/var/lib/containers", "/snap"}

// scanFiles returns the violating paths on the root file system, without crossing mount points.
func (h *Host) scanFiles(ctx context.Context, violates func(scannedFile) bool) ([]string, error) {
	users, groups, err := h.knownIDs()
	if err != nil {
		return nil, err
	}
	root, err := os.Stat(h.Path("/"))
	if err != nil {
		return nil, fmt.Errorf("stat /: %w", err)
	}
	device := root.Sys().(*syscall.Stat_t).Dev
	var found []string
	err = filepath.WalkDir(h.Path("/"), func(full string, e fs.DirEntry, err error) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			return ignoreNotExist(err)
		}
		rel, err := filepath.Rel(h.Root, full)
		if err != nil {
			return err
		}
		path := filepath.Join("/", rel)
		if slices.Contains(excludedDirs, path) {
			return fs.SkipDir
		}
		info, err := e.Info()
		if err != nil {
			return ignoreNotExist(err)
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		if !ok {
			return nil
		}
		if info.IsDir() && (st.Dev != device || h.isDataDir(full)) {
			return fs.SkipDir
		}
		if violates(scannedFile{path: path, mode: info.Mode(), unowned: !users[int(st.Uid)] || !groups[int(st.Gid)]}) {
			found = append(found, path)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("scan files: %w", err)
	}
	return found, nil
}

// isDataDir reports whether full is a PostgreSQL data directory.
func (h *Host) isDataDir(full string) bool {
	_, err := os.Lstat(filepath.Join(full, "PG_VERSION"))
	return err == nil
}

// ignoreNotExist tolerates files that are deleted during the scan.
func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// knownIDs returns the UIDs and GIDs defined on this host.
func (h *Host) knownIDs() (users, groups map[int]bool, err error) {
	accounts, err := h.Accounts()
	if err != nil {
		return nil, nil, err
	}
	users, groups = map[int]bool{}, map[int]bool{}
	for _, a := range accounts {
		users[a.UID], groups[a.GID] = true, true
	}
	data, err := h.ReadFile("/etc/group")
	if err != nil {
		return nil, nil, fmt.Errorf("read group: %w", err)
	}
	for line := range strings.Lines(string(data)) {
		var id int
		f := strings.Split(line, ":")
		if len(f) > 2 {
			if _, err := fmt.Sscan(f[2], &id); err == nil {
				groups[id] = true
			}
		}
	}
	return users, groups, nil
}
