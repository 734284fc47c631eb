// Package device is the state machine of an edge node: what it holds, the changes that it has made, and how both travel to
// silos and peers. It has no I/O, clock or goroutine. Package edge drives it over a store and sessions, and a seeded
// simulator drives it in tests.
// It is an engine, and not for applications: see docs/stability.md.
//
// # Bases and logs
//
// For each variable a [Machine] keeps a base, which is the state as silos have it, and a log of changes that the base
// lacks. It shows the base joined with the effects of the log. Changes go up, and states come down: no silo joins a
// state of a device. A change is named by its sequence and its number; see package commit.
//
//   - A change is shown and sent only when it is stored.
//   - A change leaves the log in the same write that adds it to the base. So it shows once.
//   - A change is exposed when the ledger may have applied it without this device's knowledge: it was sent, it was
//     loaded, or it came from a peer. What a silo sends of a variable with exposed changes may contain them. It is
//     staged until their receipts have come, or until an answer shows that the ledger lacks them (settlePart).
//   - What a fetch has staged is stored, so the next run fetches only the rest (pieces.go).
//   - An answer is stored when it comes, so no later opening hands that change in again.
//   - A change gets another name only if the ledger has not applied it under the first, and never will (age.go).
//   - A log is in causal order.
//   - A change that waits holds up only later changes of its own variable, unless a group follows it (group_order.go).
//   - The changes of a group are stored, shown, sent and taken back together (group.go).
//   - The bases have all of an applied group, or none of it (cut.go).
//   - A change that is refused stays until the application dismisses it, or makes it again.
//   - Nothing is exchanged with a cluster that lacks what the device has seen (past.go), until the device has started over.
//
// # Peers
//
// Peers exchange bases with their receipts, and then logs. While a silo answers, a device keeps its changes from its
// peers, and lets theirs wait for the hand-in that is under way. Otherwise there could always be an exposed change, and
// the base would never move.
//
// Changes travel along trees, one for each opening (trees.go). Bases go over every link, because a change must not arrive
// before the base that its maker saw.
//
// A base may contain a change whose receipt neither peer has. If one of them still has that change in its log, a counter
// shows it twice until the next hand-in. What silos store stays right.
//
// Devices of other principals are not trusted like peers: see [Friends].
package device
