// Package mirror, which is internal, keeps copies of views over a session, for clients without a listening port and for
// devices. It builds for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// A copy that meets a silo first compares a hash of the whole. If that differs, set reconciliation finds the elements that
// differ, at a cost in bytes that does not depend on the size of the view; see package exchange. If much differs, the copy
// fetches a snapshot. Then the silo sends each change. Every step is checked against the hash of the whole before readers see it,
// and readers never see a part of one. The reconciliation uses an invertible Bloom table, which grows until it decodes.
//
// Packages cluster and edge each make one [Copies], and attach every new session to it. gateway.Views is the silo's side.
// mirror.go has what readers call, follower.go the exchange with the silo, and store.go the records in a device's database.
//
// # Terms
//
//   - A view is held from the first Follow until Release, with or without a copy. A parameter called node is its name, which
//     may stand for the rows of one key of the view.
//   - A follower is the goroutine that keeps one view up to date over one session. Each of its tries is a subscription.
//   - A batch is encoded elements with a weight of +1 (born) or -1 (died).
//   - The whole (exchange.Whole) is a hash of all elements. The frontier says which updates of its source a view contains.
//   - A silo confirms a copy with each message that leads to the silo's own hash.
//   - A frontier has an Ingress, which names one start of the view's source, and the Number of that start's last update.
//   - An element's name is a hash of its encoding, under a seed that each silo chooses. A cell is the exclusive or of some names,
//     and one entry of the Bloom table.
//   - A version numbers the changes of the silo's copy. It means nothing outside one subscription.
//   - A build (wire.Build) identifies the code that computes a view. Its Fingerprint is a hash of the source text, and its Code a
//     hash that renaming does not change.
//   - An operator is a step of the dataflow graph. While one has panicked, readers get a *wire.OperatorError and not the copy.
//
// Locks, in the order in which they may be taken: Copies.mu, contents.mu.
package mirror
