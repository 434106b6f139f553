// Package host inspects the machine's software, resources and ports.
package host
