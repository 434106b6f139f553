package apt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/base/fsx"
)

// UpdateExclusionsPath is the apt configuration that keeps unattended-upgrades from replacing the HeldPackages.
const UpdateExclusionsPath = "/etc/apt/apt.conf.d/51pgha-cluster-packages"

// UpdateExclusions returns the apt setting that adds the HeldPackages to the blacklist of unattended-upgrades.
func UpdateExclusions() string {
	return "Unattended-Upgrade::Package-Blacklist {\n  \"^" + strings.Join(HeldPackages, "\";\n  \"^") + "\";\n};\n"
}

// WriteUpdateExclusions writes UpdateExclusionsPath on a host with apt. A file with content is kept, so that the operator can edit it.
func WriteUpdateExclusions() error {
	if _, err := os.Stat(filepath.Dir(UpdateExclusionsPath)); err != nil || hasContent(UpdateExclusionsPath) {
		return nil
	}
	text := "// Written by pgha; pgha reset removes it.\n// pgha upgrade postgres updates these packages, one node at a time.\n" +
		UpdateExclusions()
	if err := fsx.WriteFile(UpdateExclusionsPath, []byte(text), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return fmt.Errorf("exclude the cluster's packages from automatic updates: %w", err)
	}
	return nil
}

// RemoveUpdateExclusions removes UpdateExclusionsPath. A missing file is not an error.
func RemoveUpdateExclusions() error {
	if err := os.Remove(UpdateExclusionsPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("allow automatic updates of the cluster's packages: %w", err)
	}
	return nil
}
