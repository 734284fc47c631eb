// Package reports describes the state of an incarnation to siloctl, to Prometheus and to the dashboard, which package live
// serves. It is read-only.
//
// A [Reporter] reads the silo's other components on demand: Serve answers link.ServiceReport (report.go), Measure answers a
// Prometheus scrape (metrics.go), and LiveFigures answers the dashboard (live.go). It also raises the health warnings that
// concern several silos: broken links (network.go), stalled disks (health.go), zones (zones.go) and clock skew (clocks.go).
// certificates.go warns about expiring certificates.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A figure, in exported names, is the value of a metric.
//   - An instance (Station in the API) is one running copy of a dataflow operator. A link carries an operator's output to an
//     instance or a view, unless it is called a link between silos or regions.
//   - A probe is a request that one silo sends to another while a dashboard is open, to test whether they can reach each other.
//   - Undeclared data is data that is stored for a kind that the build does not have.
//   - A kind is the declared name of a grain type or of a variable.
//   - An output is what one dataflow operator produces. It is identified by its Node.
//   - A member is live unless the membership marks it as dead. view.Table.Keepers returns the members that store variables: those
//     that are serving or leaving, and those whose stores still vote.
//   - A log is a Raft group: the membership log or a ledger. Only its leader knows which replicas respond and are up to date.
//   - The consistency level Majority makes a read or a write of a variable wait for a majority of that variable's replicas.
//   - Outside dataflow, a view is one numbered version of the membership, a view.Table.
//   - An erasure purges deleted data from storage. It is due in a region until that region has confirmed it.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package reports
