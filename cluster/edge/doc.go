// Package edge runs the variables, views and processes of an application on a device: a laptop, a phone or a browser.
// The device can read and write offline, keeps its changes across restarts, and converges with the silos later.
//
//	n, err := edge.Open(ctx, edge.Config{Dir: dir, Sync: "wss://shop.example/edge", Grains: wine.Shared()})
//	err = n.Hold(ctx, wine.Favorites.At(n, "alice"))
//	err = wine.Favorites.At(n, "alice").Add(ctx, "100062") // offline too
//
// A [Node] is a variable.Place but not a grains.Caller, so code that calls a grain or begins a transaction on it does
// not compile. [Node.Online] returns a caller, or ErrOffline.
//
// # Guarantees
//
// A write returns when it is on the device's disk, and later reads on the device include it. The silos apply it once,
// no matter how often it is sent, or by which peer or copy of the database. If they refuse it, the node rolls it back
// and lists it in [Node.Refused]; [Node.Redo] retries it. If the silos revert to an earlier state, the node detects
// that, and [Node.HandBack] resubmits the changes that they have lost.
//
// A read returns the node's local copy. If the node does not hold the variable and is online, it fetches the variable
// and caches it until it needs the space. If it is offline, the read fails with [ErrNotHeld]; it never returns an empty
// value instead.
//
// Some changes require the silos, and fail with [ErrOffline] without them: decrementing a bounded counter or transferring its
// rights (a replica's allowance to decrement it), resetting a crdt.ResetCounter, any change of a crdt.LexPair or of a type of
// your own whose deltas contain replica ids, and reads and writes with a consistency level or a session token.
//
// # In a browser
//
// The package builds with GOOS=js GOARCH=wasm, and the command wasmc produces the smallest binary. Its methods wait for
// the browser, so a callback of package syscall/js must call them on a goroutine of its own.
//
// Anybody can read the program: see the command wasmc for what it contains. Importing log/slog, encoding/json or net/http makes
// it larger, and so does each further element type. Keep what only silos use in files with the build constraint !js. The tests
// run in Chromium on Linux; only those of the TypeScript client also run in Firefox.
//
// Only one tab can have a database open; another gets [ErrInUse]. Forwarding a second tab's reads to the first would
// make every read asynchronous. The TypeScript client's reads are asynchronous anyway, so its tabs share one node.
//
// If the browser closes the connection to IndexedDB, as Safari does, the node reconnects.
//
// When space is short, a browser may evict the database, including pending changes; navigator.storage.persist() asks it
// not to. Writes then fail until the node is opened again. Safari deletes all that a site has stored, including its
// service worker's files, after seven days without use.
//
// A web worker maintains a write-ahead log in a file, so a Content-Security-Policy should have "worker-src 'self'
// blob:". Otherwise writes are slower. To be sure that a device's data is deleted, delete its database in IndexedDB,
// and then that file. It is in the origin's private file system, and its name is "martinelli-journal-" followed by the
// name of the database. Deleting the file alone damages the database.
//
// # Copies
//
// The node stores what a silo sends, and makes it visible once it is complete. If the node restarts during a download,
// it fetches only the remainder. The exception is a view that a silo computes: after a restart, the node fetches the
// view's whole difference again. A silo ends the session of a device that downloads a large variable at less than 128
// KiB per minute.
//
// At 16,384 variables, and when the disk is full, the node evicts variables that were only read, least recently used
// first. It keeps what is held or watched, what has pending changes, and what its views and processes depend on. While
// the disk is full, copies are updated in memory only, and must be fetched again after a restart.
//
// The silos check rules and hooks (the application's functions Authorize and AuthorizeRead) for each variable and view on each
// connection, every five minutes while the device is connected, and after Recheck or Revoke. If access is denied, the node
// deletes its copy, the hold ends, and reads fail with grains.ErrDenied. The node then does not request that variable from peers
// until a silo allows it again, or until Release. A full disk does not prevent the deletion. But if there is no space to record
// the denial, a peer may bring the copy back after a restart, until the node next connects to a silo.
//
// A hook's context ends after five seconds, and the hook must return then. An error after that timeout does not count
// as a denial, and neither does one that wraps grains.ErrNotExecuted: the silo retries later.
//
// A view that the node computes itself has no stored copy. Hold and Release of that view do nothing, so keep its sources held.
// A process runs for the keys that the node holds. At [Node.Local], the node computes views over families too.
//
// # Pending changes
//
// Changes are queued while the node is offline, and while the silos have no quorum. If the node restarts partway
// through a long queue, it resumes where it stopped, and repeats at most one batch. A change that the silos have never
// received is accepted regardless of its age, and after any number of offline restarts.
//
// Every change goes through the ledger, which is replicated on every silo. The ledger keeps a receipt, which counts the changes
// that it has processed, on disk for each variable that the device has changed in its last eight incarnations, and in those of
// the last 30 days if it has peers. An incarnation lasts from Open to Close. A node whose database is in memory is a new device
// at each start.
//
// The ledger forgets a device 400 days after its last push. It then keeps only a tombstone with the number of changes
// that it had processed: about 200 bytes permanently, plus 9 per receipt. A change whose acknowledgement was lost is
// then reported as a refusal that matches grains.ErrUnknown. Changes that remove or replace what it has added are
// refused with it. All pending changes of a forgotten device are reported as unknown if it had more than 25,000
// receipts.
//
// After a lost acknowledgement, a device can show its own increment twice until its next push is acknowledged. If a
// peer or a copy of its database has pushed a change, the device can also show an element that has since been removed,
// until it has fetched the variable after that acknowledgement. The silos still apply each change once. If a peer knows
// that the silos have answered a change, but not the outcome, the change waits for a silo or is reported as
// grains.ErrUnknown.
//
// # Groups on other devices
//
// The ledger applies a group once, in a single entry, even in a cluster with several ledgers. A peer receives a pending group in
// one message, after all changes that were queued before it. For the variables that it holds, a device shows either all of an
// applied group or none of it, regardless of who sends it. That includes the group's new keys in the key ranges ([Range]) that
// the device holds. Unless the group came from a friend (a device of another principal), the device then also shows everything
// that devices and transactions committed before it. Both guarantees also hold after a lost connection or a crash.
//
// These guarantees have a cost. For the variables and families that a group has ever changed, updates and first copies are
// delayed in the cases below, and Status.Waits reports the cause. The device's own changes are always visible immediately.
//
//   - The device cannot fetch a variable of which it has a copy, or a new key of a range. The delay begins with the next group,
//     and also applies to Flush of changes to these variables.
//   - A change of the device is pending, and others have changed its variable. The same delay applies, because the silos' state
//     may contain that change.
//   - New keys appear in a range faster than the device fetches them. The delay lasts until there is a pause.
//   - The silos have no quorum, so a silo cannot tell whether a replica has only part of a group.
//   - The device is offline, and a peer has groups that the device lacks. Those groups are accepted only if the peer holds all of
//     these variables that the device holds. Otherwise the peer's changes wait too.
//   - The device is offline, and a peer lacks groups that the device has. The device takes no first copy of a variable from that
//     peer.
//   - The device is offline, and a friend has groups that the device lacks. A variable is accepted only together with the other
//     variables of those groups: see package friends.
//
// A silo that starts, or catches up from a snapshot, does not know which groups the snapshot contains. So its devices
// compare all their copies again, and the snapshot counts as a group in this list.
//
// All variables have one further cost, from the cluster's first group on. While a silo is down, a device does not fetch a variable
// if the silos that used to store it are all down or have left. The silos that have replaced them may lack commits. Nor is a
// range listed while that could be true of one of its keys. Start the silos that are down, or remove them.
//
// A group does not guarantee the following:
//
//   - Replicas get a group variable by variable, as they get the writes of a transaction. So reads at the silos, and views that a
//     silo computes, can show part of a group for a moment. A device that follows such a view and goes offline in that moment
//     keeps that copy. Validated reads in a transaction see all or none.
//   - A change that the silos have not answered yet remains visible, even if an applied group has removed its element.
//   - A group does not wait for a write that was made at a silo outside of a transaction. That write may be on one replica only,
//     and may never arrive. Nor can a peer pass on the earlier changes of a variable that it does not hold, once the silos have
//     them.
//   - Two reads are not atomic, even on the device that creates the group. The group may arrive between them.
//
// # Clocks
//
// Registers and maps are last-writer-wins, ordered by the device's clock. The node corrects the clock on each
// connection, when it jumps, and every five minutes while it is online. Writes of two devices within a few milliseconds
// may win in either order. A silo clamps a timestamp to at most one second ahead of its own clock.
//
// Offline, a node cannot tell a clock that is moved forward from sleep, nor notice most changes of the clock while it is closed.
// Moving the clock forward by more than Config.Keep hides its copies until it next connects. Moving it back shows them for
// longer, and the node's writes may lose.
//
// The clocks of a device and its peer may both be ahead. The peer then waits until the timestamp of the device's write
// to a register or a map has been reached before it pushes that write. The peer's later changes to that variable wait
// too. If the write is part of a group, all the peer's later changes wait. If the timestamp is more than an hour ahead,
// the write is refused with [ErrLost].
//
// If silos start from old copies of their directories, a device that has seen no newer data notices nothing, and
// continues to push changes. It or a peer may have made a write while its clock was ahead. The silos have forgotten
// that they had clamped that write's timestamp, so they clamp it again, now to a later time. The write can then win
// over writes that were made after it. Restoring a backup avoids this, because the device then detects the restore,
// and [Node.HandBack] does not resubmit such a write.
//
// # Copies of a database
//
// A database that is copied or restored while it is closed is safe. A running process that is cloned, as with a virtual
// machine, is detected when it next connects. If a clone restarts before that, changes that it has made since the
// cloning can be lost.
//
// Suppose that a database was opened with a clock far ahead, and a copy from that time is restored after more than eight later
// starts. Then the changes of its next incarnation can come back as refusals.
//
// A device uses the ledger to detect that the silos have reverted to an earlier state. If they were restored from a
// copy that was taken while they ran, and have lost only writes made outside transactions, the device does not notice.
// It may also miss the loss of its last push, if the copy was taken just before that push.
//
// # Peers
//
// A device proves its principal to a peer with a ticket from a silo, which is valid for seven days. It drops the ticket
// when its login is refused. The devices of a principal share the secrets of their tickets. So all get a new ticket
// after Revoke, and when one login is refused during its session. Devices that are online get it immediately, and then
// refuse peers with the old one. A device that is offline remains a peer of other offline devices, including a lost
// one, until it reaches a silo.
//
// A node has up to 16 connections to devices of its principal, and 16 to friends. A single friend can use four of
// those. Browsers stay connected until a page is reloaded.
//
// # When changes are pushed
//
// A device pushes a single write immediately. It batches writes that follow each other closely:
//
//   - Natively, writes in a loop are pushed after a quarter of a second at most.
//   - In a browser, writes without a pause are pushed when the loop ends, and after a quarter of a second at most. The
//     silos' answer to such a batch then delays two writes, by some milliseconds each.
//   - In a browser, five or more writes that are less than 50 ms apart, as in a drag, are pushed right after a write,
//     every 250 to 300 ms, and 50 ms after the last one. In a hidden tab, whose timers are slowed, that last push may
//     be later.
//
// A page has one thread, so each push and its acknowledgement delay some writes. Pushing less often delays fewer
// writes, but each for longer: an interval of half a second gave a higher p99 latency. A long queue is pushed in
// batches. The device stores the acknowledgement of each batch, and Pending shrinks accordingly.
//
// Among three or more peers, changes soon travel along a spanning tree, so that each device receives each change once. If a link
// breaks unnoticed, a change takes up to 750 ms longer at each hop, and more in a hidden tab.
package edge

// For maintainers.
//
// All decisions are made by a state machine, device.Machine, which has no I/O and no locks. This package gives it a store,
// connections and a clock. Each input goes to the state machine under Node.mu, usually through Node.step. Node.applyEffects then
// passes the state machine's records to the writer and its messages to the connections, and wakes the waiting callers. Neither
// method waits for the disk or the network.
//
//   - node.go: Open, Close, step and await.
//   - engine.go: reads and writes through handles. transaction.go, group.go and local_views.go handle transactions, groups and local
//     views.
//   - hold.go, range.go: which variables the node holds, and fetching a missing one.
//   - writer.go: the goroutine that writes the store.
//   - push_batching.go: how a node in a browser batches its pushes.
//   - connections.go, ticks.go: sessions with the silo and with peers, and the state machine's ticks.
//   - share.go, meeting.go: friends, and connecting devices without a silo.
//   - embedded.go: what the worker of a web page needs beyond the public API.
//
// # Terms
//
//   - A peer is another device of the same principal, which is the user. A friend is a device of another principal. A ticket
//     proves the principal to peers. A grant is a silo's signed permission to exchange a variable or a range with friends.
//   - A change is one write of one variable. To push it is to send it to the ledger, the silos' Raft log that applies it.
//   - A group consists of the changes of one [Node.Group]. A dataflow.Group is unrelated: it is the rows of one key of a view.
//   - The store is the device's database. A record is a key and a value in it. A record with a nil value deletes its key.
//   - A connection is one session with a silo, a peer or a friend, with its queue of outgoing messages. The node is online while
//     Node.connections has an entry for device.Silo.
//   - The link is the remote.Link that connects to the silos, and reconnects when a session ends.
//   - A copy is the device's local state of a variable or a view that the silos have too.
//   - A page is a web page that runs the node as WebAssembly. Some interfaces exist only so that a page does not link code that
//     it never calls.
//   - circle.Driver is the interface through which the node reaches package friends.
//   - An embedded.Receipt is a record of package worker that is stored in the same write as a change. It has nothing to do with
//     the ledger's receipts above.
//   - The node is synced (local.Settled) while it is online and no pending change is visible on it. A change is not visible if
//     the node's build lacks its variable.
//   - A hook is Authorize or AuthorizeRead of silo.Config. The application supplies them to allow or deny access.
//   - A range is all variables of a family whose keys share a prefix: see [Range].
//   - A withheld variable is one that a silo has refused to send, because access is denied or the variable no longer exists.
//   - A wire.Tail is a watcher's position in the recent deltas of a variable. Machine.Pull moves it to the present. Pull either
//     leaves the missed deltas in Tail.Novelties, or returns the whole state if it does not know the position.
//   - An error shows whether the operation has taken effect: wire.ErrNotExecuted means that it has not, and
//     wire.ErrUnknown that it may have.
//
// # A change in the state machine
//
//  1. Make, MakeGroup or Remake numbers the change, and returns its records. The change is now a draft, which is neither shown
//     nor sent.
//  2. The caller passes the records to writer.commit before it releases Node.mu. So changes are stored in the order of their
//     numbers.
//  3. The writer calls Stored, and the change becomes visible and is pushed. Or it calls NotStored, which drops all drafts.
//  4. The silos answer. If they refuse the change, the state machine rolls it back and lists it in Refused.
//
// GiveWay(true) delays pushes until GiveWay(false). Hurry pushes all changes made so far immediately, even during such a delay.
//
// # A variable in the state machine
//
// Hold requests a copy, which stays until Release. Borrow requests a copy for a variable that is used without being held, and
// Shed evicts such copies to free space. Refresh makes the state machine compare a copy with a replica again. These methods
// report the state of a variable:
//
//	Asked      the variable has been requested, and has been neither released nor refused by the silos
//	Read       fails with ErrNotHeld until a complete copy has arrived
//	Postponed  the silo could not serve the variable at the last attempt, and the request will be retried
//	Lacking    the variable is postponed because the silo's build does not declare it
//	Current    the copy has been compared with a replica in this session, and receives each new delta
