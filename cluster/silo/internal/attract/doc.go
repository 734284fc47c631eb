// Package attract lets placement follow transactions. It moves kinds of grains to their ledgers' leaders while their
// transactions are cheaper there, and spreads them again when they no longer are. Any placement is safe, so a wrong decision
// costs only time.
//
// Package silo starts one [Attractor] for each incarnation. These are its files:
//
//   - usage.go counts the attempts of transactions. The grain host's Meter measures methods and memory.
//   - cost.go predicts the load of the busiest silo for both placements.
//   - controller.go is the state machine that decides, without I/O or a clock.
//   - attractor.go sends samples to the leader of the membership log, and proposes its decisions as a view.Relocate.
//   - advice.go explains to administrators why contended kinds do not move.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A kind is co-located (with its ledgers' leaders) while a view.Relocate places it there, and is spread otherwise. This is
//     unrelated to the co-location of one tenant's grains by //grain:group.
//   - A sample is what one silo has measured between two of its ticks. In a round, the leader collects the latest sample of each
//     silo, and decides on at most one move.
//   - Two kinds are co-accessed (Partners in a sample) if one transaction has used both. Each connected component of that
//     relation is a set of kinds that moves together.
//   - A blocker is the reason why a transaction would span silos even if all kinds that may move were co-located.
//   - A kind is pinned if one of its grains has had a timer, an observer or an open iterator, which a move could end.
//   - A pool is one table of slots in the membership, which some kinds share. A view is one numbered version of the membership.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package attract
