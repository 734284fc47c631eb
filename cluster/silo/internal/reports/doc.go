// Package reports describes an incarnation to siloctl, to Prometheus and to the live page. It changes nothing.
//
// A [Reporter] reads the other parts when somebody asks: Serve answers link.ServiceReport (report.go), Measure answers a
// scrape (metrics.go), and LiveFigures answers the live page (live.go). It also finds the troubles that concern several
// silos: broken links (network.go), stalled disks (health.go), zones (zones.go) and clocks (clocks.go). certificates.go
// warns of certificates that expire.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A figure is a measured value.
//   - A station is one running instance of a dataflow operator. A link carries an operator's output to a station or a view,
//     unless it is called a link between silos or regions.
//   - A survey is a look at all grains, or all stations, of this silo.
//   - A probe is a request that the live page has one silo send to another, to see whether they reach each other.
//   - Undeclared data is stored for a kind that the build does not have.
//   - A kind is the declared name of a type of grains, or of a variable.
//   - An output is what one dataflow operator produces. Surveys name it by its Node.
//   - A member is living unless the view has it as dead. The keepers are the members that variables are kept on: those that
//     serve or leave, and those whose stores still vote.
//   - A log is a Raft group: the membership log or a ledger. Only its leader knows which replicas answer and are up to date.
//   - The level Majority makes a read or a write of a variable wait for most of that variable's replicas.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package reports
