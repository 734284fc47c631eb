// Package mirror, which is internal, keeps local copies of dataflow views up to date over a session (a connection to a silo), for
// clients without a listening port and for devices. It builds for the browser. It is an engine, and not for applications: see
// docs/stability.md.
//
// When a copy connects to a silo, it first compares a hash of all its elements with the silo's. If the hashes differ, set
// reconciliation finds the elements that differ, at a cost in bytes that does not depend on the size of the view; see package
// exchange. If many elements differ, the copy fetches a snapshot. Then the silo sends each change. Every update is checked
// against the hash of all elements before readers see it, and readers never see a partial update. The reconciliation uses an
// invertible Bloom table, which grows until it decodes.
//
// Packages cluster and edge each create one [Copies], and attach every new session to it. gateway.Views is the silo's side.
// mirror.go has the methods that readers call, follower.go the exchange with the silo, and store.go the records in a device's
// database.
//
// # Terms
//
//   - A view is held from the first Follow until Release, with or without a copy. A view's name may also stand for the rows of
//     one key of the view. "This node" is the client or device.
//   - A follower is the goroutine that keeps one view up to date over one session. Each of its attempts is a subscription.
//   - A batch is a list of encoded elements, each with a weight of +1 (added) or -1 (removed).
//   - The set hash (exchange.Whole) is a hash of all elements. The frontier identifies the updates of its source that a view
//     contains.
//   - A silo confirms a copy with each message after which the copy's hash equals the silo's.
//   - A frontier has an Ingress, which identifies one start of the view's source, and the Number of that start's last update.
//   - An element's id is a hash of its encoding, under a seed that each silo chooses. A cell is one entry of the Bloom table:
//     the XOR of some ids.
//   - A version numbers the changes of the silo's copy. It means nothing outside one subscription.
//   - A build (wire.Build) identifies the code that computes a view. Its Fingerprint is a hash of the source text, and its Code a
//     hash that renaming does not change.
//   - An operator is a step of the dataflow graph. After one has panicked, and until it recovers, readers get a
//     *wire.OperatorError instead of the copy.
//
// Lock order: Copies.mu, then contents.mu.
package mirror
