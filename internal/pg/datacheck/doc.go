// Package datacheck finds damaged pages, and missing pages and commits, in the data directories of a running primary and its replicas.
//
// PostgreSQL's own tools do not suffice. pg_checksums needs a stopped server. pg_basebackup skips each page whose header has a future
// LSN or is zeroed, which covers most pages that a disk has overwritten. amcheck reads through the cache, and only some index types.
// None of them notices a page that is missing.
//
// The servers write while their files are read, so two rules prevent false findings:
//
//   - The horizon is a WAL position up to which every server has written its changes to disk. An old page was last changed before the
//     horizon. Every copy must have every old page, until its relation is truncated or dropped.
//   - A suspicion becomes a finding only if it holds before and after a checkpoint that all servers have replayed and written. That
//     checkpoint completes every truncation, removal and page write that was in progress.
package datacheck
