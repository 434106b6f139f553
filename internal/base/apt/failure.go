package apt

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"

	"pgha/internal/base/remedy"
	"pgha/internal/base/run"
)

// commandError is a failure of apt or dpkg. Its message has only an excerpt, so decisions use [printed].
type commandError struct {
	label  string
	err    error
	output string
}

func (e commandError) Error() string {
	if excerpt := run.Excerpt(e.output); excerpt != "" {
		return fmt.Sprintf("%s: %v: %s", e.label, e.err, excerpt)
	}
	return fmt.Sprintf("%s: %v", e.label, e.err)
}

func (e commandError) Unwrap() error { return e.err }

// printed reports whether a program failed with err, and pattern matches its output.
func printed(err error, pattern *regexp.Regexp) bool {
	failure, ok := errors.AsType[commandError](err)
	return ok && pattern.MatchString(failure.output)
}

// The patterns match only lines of apt itself, because a package's script may print anything.
var (
	lockedRE      = regexp.MustCompile(`(?m)^(E|Waiting for cache lock): (Could not get lock|Unable to lock directory)`)
	interruptedRE = regexp.MustCompile(`(?m)^E: dpkg was interrupted`)
	brokenRE      = regexp.MustCompile(`(?m)^E: Unmet dependencies\. Try`)
	// unavailableRE matches the failures that outdated lists or an unreachable mirror can cause.
	unavailableRE = regexp.MustCompile(`(?m)^E: (Unable to (locate|fetch|correct problems)|Failed to fetch|Couldn't find|` +
		`.*(no installation candidate|was not found))`)
	noMirrorRE = regexp.MustCompile(`(?m)^(E: Failed to fetch .*|Err:.*\n.*)(Temporary failure resolving|Could not resolve|` +
		`Could not connect|Cannot initiate the connection|Connection timed out|Network is unreachable)`)
)

// withRemedy attaches the command that repairs the state of dpkg, if apt has named that state.
func withRemedy(err error) error {
	switch {
	case printed(err, interruptedRE):
		return remedy.With(err, "dpkg --configure -a")
	case printed(err, brokenRE):
		return remedy.With(err, "apt-get --fix-broken install")
	}
	return err
}

// maxNamesBytes keeps a long list of updates from hiding the cause that follows it.
const maxNamesBytes = 100

// explainInstallError adds updateErr, the earlier failure to update apt's lists or nil, unless it cannot be the cause of err.
func explainInstallError(pkgs []Package, err, updateErr error) error {
	failure, _ := errors.AsType[commandError](err)
	if failure.output != "" && !printed(err, unavailableRE) && !printed(err, noMirrorRE) {
		updateErr = nil
	}
	names := joinNames(pkgs)
	if len(names) > maxNamesBytes && len(pkgs) > 1 {
		names = fmt.Sprintf("%s and %d more", pkgs[0].Name, len(pkgs)-1)
	}
	both := fmt.Errorf("install %s: %w", cmp.Or(names, "updates"), errors.Join(err, updateErr))
	if printed(err, noMirrorRE) || printed(updateErr, noMirrorRE) {
		return fmt.Errorf("%w\nA mirror does not answer: this host needs outbound access (a NAT gateway or an apt proxy), "+
			"a reachable mirror, or an image that includes these packages", both)
	}
	return both
}
