package cluster

import (
	"fmt"
	"regexp"
	"strings"
)

// packageSuffixRE excludes the characters that make apt-get read a name as a pattern or a removal.
var packageSuffixRE = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// ExtensionPackage returns the package for an item of Settings.ExtensionPackages.
func ExtensionPackage(suffix string, major int) string {
	return fmt.Sprintf("postgresql-%d-%s", major, suffix)
}

// ExtensionPackageSuffix is the inverse of [ExtensionPackage].
func ExtensionPackageSuffix(name string, major int) (string, error) {
	suffix, ok := strings.CutPrefix(name, ExtensionPackage("", major))
	if !ok || !packageSuffixRE.MatchString(suffix) {
		return "", Errorf(CodeBadRequest, "%q is not an extension's package: use a name such as %s", name, ExtensionPackage("rum", major))
	}
	return suffix, nil
}

// ParsePackageSuffix checks an item of Settings.ExtensionPackages.
func ParsePackageSuffix(suffix string) (string, error) {
	if !packageSuffixRE.MatchString(suffix) {
		return "", fmt.Errorf("%q is not the end of a package's name, such as postgis-3: use up to 63 of a-z, 0-9 and -", suffix)
	}
	return suffix, nil
}
