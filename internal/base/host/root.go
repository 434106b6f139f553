package host

import "errors"

// CheckRoot refuses to go on without root, which everything that changes the
// host needs.
func CheckRoot() error {
	if IsRoot() {
		return nil
	}
	return errors.New("this needs root: run it with sudo")
}
