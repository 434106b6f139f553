// Package web is the page that a node serves to people, at the root of its API:
// the cluster's condition in words and as a picture, the last hour in charts, what
// has happened, and the few operations that are safe to click.
//
// Invariants:
//
//   - Everything that is said is rendered on the server from a [node.Status], which
//     pgha status prints too; the script only fetches the page again and moves what
//     has changed. Without a script the page is the same and loads itself anew.
//   - Nothing is asked of any host but the cluster's members.
//   - Only who has logged in sees anything. What changes the cluster is a POST with a
//     token that belongs to the session, after a page that says what will happen.
//   - What the page holds for the other members lets them show, never act.
//   - An operation goes on when the browser goes away.
package web
