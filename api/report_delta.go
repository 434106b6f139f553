package api

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
)

// Recent is a delta-encoded report that may be a second or two old. All members poll each other, and reports are the main cost of
// that. Most fields stay unchanged for days and grow with the node's age. These stable fields are sent only to peers that lack
// them.
type Recent struct {
	Report
	// Lasting is a digest of the stable fields; "" from a version that always sends them.
	Lasting string `json:"lasting,omitempty"`
	// Short is set if the stable fields are omitted.
	Short bool `json:"short,omitempty"`
}

// NewRecent wraps a full report and computes its digest.
func NewRecent(r Report) Recent {
	stable, err := json.Marshal(Report{}.withStableFields(r))
	if err != nil {
		return Recent{Report: r} // the sender hits the same encoding error
	}
	return Recent{Report: r, Lasting: fmt.Sprintf("%.12x", sha256.Sum256(stable))}
}

// withStableFields returns r with the stable fields of o.
func (r Report) withStableFields(o Report) Report {
	r.Children = o.Children
	r.Certs, r.Trusted = o.Certs, o.Trusted
	r.Contact = o.Contact
	r.Lacks, r.Packages = o.Lacks, o.Packages
	r.Unlogged = o.Unlogged
	r.Postgres.Confinement = o.Postgres.Confinement
	return r
}

// Next returns the path from which the holder of r requests the next report. The zero value requests a full report.
func (r Recent) Next() string { return PathNode + "?recent=" + url.QueryEscape(r.Lasting) }

// For returns the response to query, without the stable fields if the requester has them.
func (r Recent) For(query url.Values) Recent {
	if r.Lasting != "" && query.Get("recent") == r.Lasting {
		r.Report, r.Short = r.withStableFields(Report{}), true
	}
	return r
}

// Then returns the full report, given the response to r.Next.
func (r Recent) Then(resp Recent) Recent {
	if resp.Short {
		resp.Report, resp.Short = resp.withStableFields(r.Report), false
	}
	return resp
}
