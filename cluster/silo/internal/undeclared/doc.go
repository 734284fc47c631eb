// Package undeclared keeps the data of variables that no build declares any more.
//
// Such a variable is stored as a set of fragments, which are the records that its replicas had. It has three replicas, regardless
// of its earlier replication factor: no build knows that factor any more, and the first replica is the same for every factor.
//
// A build without a variable cannot apply entries that change it. So a silo that has applied such entries takes a
// snapshot when it stops, and a new replica begins with a snapshot if there is one.
//
// Package silo creates one [Offers] for each incarnation, and runs [Offers.Spread] while the silo serves.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - To offer fragments is to send their hashes. The receiver answers which fragments it wants.
//   - The ledger keeps a change of a variable until all silos have confirmed that they have stored it. Names in the API call such
//     a change Owed.
//   - A variable is undeclared on a silo whose build lacks its kind, which is its declared name.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package undeclared
