// Package versions reads what members advertise about their builds, and decides what the ledger may accept while the builds
// differ.
//
// Package silo lists this build's variables and fields when it joins ([OfVariables], [OfFields]). Before a change of a
// variable is proposed, [Builds] checks that all members could apply it. When ledger 0 applies one, [Lattices] computes its
// effect. Linked regions tell each other about their builds in a [Profile], and Builds compares those too.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A member advertises metadata in the membership, as name-value pairs: view.Member.Versions. A setting is one of these pairs.
//   - A lattice is the CRDT type of a variable. A struct of lattices is a variable with several fields, each a CRDT. A path
//     identifies such a field by its field numbers.
//   - A kind is the declared name of a grain type, a variable, a view or a process.
//   - A member counts in comparisons while it is live or its store votes. A dead voter is expected to return with the build that
//     it had.
//   - A global variable is one that several linked clusters, the regions, share. Ledger 0 lists which kinds are global.
//   - A view is one numbered version of the membership (view.Table), except where views are listed beside variables as kinds.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package versions
