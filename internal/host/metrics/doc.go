// Package metrics serves what pgha measures in the form that Prometheus reads.
//
// Invariants:
//
//   - Every metric of pgha's own stands in [Families], and so in docs/metrics.md.
//   - The parts of the node are asked when it is scraped, all at once, and nothing is
//     kept, so that no number is older than the scrape. One that does not answer
//     within [Timeout] is left out and says so in pgha_scrape_ok; it delays no other.
//   - What the libraries in the process put into the global registry is none of the
//     product's, but for etcd's own metrics.
//
// It knows no other part of pgha: they hand it plain numbers.
package metrics
