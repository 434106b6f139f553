package api

import (
	"context"
	"net/http"
)

// PackageVersion holds the running, installed and available (apt) versions of a component.
type PackageVersion struct {
	Part      string `json:"part"`
	Package   string `json:"package,omitempty"` // "" if not installed from a package
	Running   string `json:"running,omitempty"`
	Installed string `json:"installed,omitempty"`
	Available string `json:"available,omitempty"`
	// Pending explains how the running component differs from the files on disk.
	Pending string `json:"pending,omitempty"`
}

// PackagesReport lists a node's packages.
type PackagesReport struct {
	Node     string           `json:"node"`
	Major    int              `json:"major"` // PostgreSQL major version
	Packages []PackageVersion `json:"packages"`
}

// PackagesResult lists the packages of all data nodes.
type PackagesResult struct {
	Nodes []PackagesReport `json:"nodes"`
}

// Packages returns the package versions of all data nodes. It fails if any of them does not respond.
func (l *Local) Packages(ctx context.Context) (PackagesResult, error) {
	return fetch[PackagesResult](ctx, l, http.MethodGet, "/v1/packages", nil)
}
