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
//   - An incarnation (Run in types and fields) lasts from one start of a silo until the silo stops or the others remove it.
//     A removed silo begins a new incarnation in the same process. Each incarnation makes its own instance of this package's
//     types.
//   - A view, or table, is one numbered version of the membership: a view.Table. Views.Current returns the newest that this
//     silo has.
//   - Ledger 0, also just "the ledger", is on all silos. Ledgers 1 and up exist only with silo.Config.Ledgers, each on a few
//     silos.
//   - Examine methods report troubles (health warnings): see package health.
//   - The keepers are the silos that keep variables.
//   - To offer pieces is to send their hashes. The receiver answers which pieces it wants.
//   - The ledger owes a change of a variable until all silos have confirmed that they have stored it.
//   - A variable is undeclared on a silo whose build lacks its kind, which is its declared name.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package undeclared
