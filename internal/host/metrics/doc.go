// Package metrics serves pgha's metrics in the Prometheus format.
//
// Invariants:
//
//   - Every pgha metric is listed in [Families], and therefore in docs/reference/metrics.md.
//   - Each scrape reads all components concurrently and caches nothing, so no value is older than the scrape. A component that
//     exceeds [Timeout] is omitted and flagged in pgha_scrape_ok; it does not delay the others.
//   - Of the metrics that libraries put into the global registry, only etcd's are served.
//
// The package does not depend on the components: they pass it plain numbers.
package metrics
