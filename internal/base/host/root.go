package host

import "errors"

// CheckRoot returns an error unless the process runs as root, which all host changes require.
func CheckRoot() error {
	if IsRoot() {
		return nil
	}
	return errors.New("this needs root: run it with sudo")
}
