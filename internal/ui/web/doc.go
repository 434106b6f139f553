// Package web serves a node's web UI at the root of its API: the cluster status as text and as a diagram, the databases, the
// checklist for production, charts of the last hour, events, and a few safe operations.
//
// Invariants:
//
//   - All content is rendered on the server from an [api.Status], like pgha status. The script only refetches the page and
//     applies the changes. Without JavaScript the page is the same and reloads itself.
//   - The page contacts only cluster members.
//   - Viewing requires a login. Every change to the cluster is a POST with the session's CSRF token, after a confirmation page
//     that shows the plan.
//   - Only an operator sees the databases, and no page has a database's password.
//   - The token that a page holds for other members is read-only.
//   - An operation continues if the browser disconnects.
package web
