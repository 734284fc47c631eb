// Package undeclared keeps the data of variables that no build declares any more.
//
// Such a variable is a set of pieces: the records that its replicas had. It has three replicas, whatever it had before:
// no build says how many it had, and the first of the three is the first of any number.
//
// A build without a variable cannot apply entries that change it. So a silo that has applied such entries takes a
// snapshot when it stops, and a new replica begins with a snapshot if there is one.
//
// Package silo makes one [Offers] for each incarnation, and runs [Offers.Spread] while the silo serves.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - The keepers are the silos that keep variables.
//   - To offer pieces is to send their hashes. The receiver answers which pieces it wants.
//   - The ledger owes a change of a variable until all silos have confirmed that they have stored it.
//   - A variable is undeclared on a silo whose build lacks its kind, which is its declared name.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package undeclared
