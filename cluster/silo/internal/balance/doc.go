// Package balance balances load by moving slots. Each silo counts its calls, and tells the leader of the membership when it has
// counted enough. The leader then takes the counts of all silos, and proposes what its view.Planner decides. So idle silos send
// nothing.
//
// Package silo starts one [Balancer] for each incarnation. It works only with silo.Config.BalanceEvery.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A measurement period is the time over which calls are counted. It ends when the leader takes the counts.
//   - A rebalancing plan is the slot moves that the planner decides at the end of a period.
//   - The holder of a slot is the silo that serves it. Sealing a slot keeps new turns from starting in it, because it is moving.
//   - A view is one numbered version of the membership.
//   - A slot is paused (it "rests", in exported names) while its holder makes new calls wait, so that the slot can move at once.
//     It is busy if its turns do not end in time.
//   - A view.Place names a slot within its pool. A pool is the table of slots of the kinds that the same silos host.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package balance
