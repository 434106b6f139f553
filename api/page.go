package api

import (
	"context"
	"net/http"
	"time"
)

// PathPageLink is the root-only endpoint that creates a login link to the node's web page.
const PathPageLink = "/v1/page/link"

// Caller is an authenticated user or program. The password alone grants read-only access: a witness learns it when a user logs in
// there, and root on a witness must not gain root's rights on a data node.
type Caller struct {
	Name  string `json:"name"`
	Admin bool   `json:"admin"` // always true: there is only one kind of user
	// Operator is set if the caller proved root access to a data node, with the operator certificate or a link from pgha page. An
	// operator may also run operations.
	Operator bool `json:"operator,omitempty"`
}

// SessionCookie names the browser's session cookie. The __Host- prefix restricts it to this host and to TLS.
const SessionCookie = "__Host-pgha"

// PagePath is the prefix of all the web page's paths except "/".
const PagePath = "/page/"

// PageEnter is the path that redeems a login link, given as ?key=….
const PageEnter = PagePath + "enter"

// PageLinkRequest asks for a link to this node's page.
type PageLinkRequest struct {
	By string `json:"by"` // requester, as identified by the CLI
}

// PageLink is a single-use link that logs its requester in to this node's page.
type PageLink struct {
	URL  string    `json:"url"`
	Ends time.Time `json:"ends"`
}

// PageLink returns a link that opens the page of this node without a password. A
// witness refuses.
func (l *Local) PageLink(ctx context.Context, actor string) (PageLink, error) {
	return fetch[PageLink](ctx, l, http.MethodPost, PathPageLink, PageLinkRequest{By: actor})
}
