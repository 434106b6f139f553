// Package apt installs, upgrades and removes the distribution's packages without starting their services.
package apt
