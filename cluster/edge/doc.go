// Package edge runs the variables, views and processes of an application on a device: a laptop, a phone or a browser. The
// device shows and takes changes without a network, keeps them over a restart, and converges with the silos later.
//
//	n, err := edge.Open(ctx, edge.Config{Dir: dir, Sync: "wss://shop.example/edge", Grains: wine.Shared()})
//	err = n.Hold(ctx, wine.Favorites.At(n, "alice"))
//	err = wine.Favorites.At(n, "alice").Add(ctx, "100062") // offline too
//
// A [Node] is a variable.Place, and no grains.Caller: a call of a grain or an atomic block on it does not compile.
// [Node.Online] returns a caller, or ErrOffline.
//
// # What is promised
//
// A write returns when it is on the device's disk, and reads there show it from then on. The silos apply it once, however
// often it is sent, and by whichever copy of the store or peer. If they refuse it, the node takes it back, and lists it in
// [Node.Refused], from where [Node.Redo] makes it again. If the silos go back in time, the node notices, and [Node.HandBack] gives
// them the changes that they have lost.
//
// A read shows what the node holds. A variable that it does not hold is fetched if the node is online, and is held until the
// node needs the room. Otherwise the read fails with [ErrNotHeld], and never shows an empty value in its place.
//
// Some changes require the silos, and fail with [ErrOffline] without them: taking from a bounded counter or giving its rights,
// resetting a crdt.ResetCounter, any change of a crdt.LexPair or of a type of your own whose deltas contain replica ids, and
// reads and writes with a level or a session.
//
// # In a browser
//
// The package builds with GOOS=js GOARCH=wasm, smallest by the command wasmc. Its methods wait for the browser, so a callback of package syscall/js must call
// them on a goroutine of its own.
//
// Anybody can read the program: see the command wasmc for what it contains. Importing log/slog, encoding/json or net/http makes
// it larger, and so does each further element type. Keep what only silos use in files with the build constraint !js. The tests
// run in Chromium on Linux; only those of the TypeScript client also run in Firefox.
//
// One tab can have a database open, and another gets [ErrInUse]. To pass the reads of a second tab to the first would make
// each of them asynchronous. Reads of the TypeScript client are asynchronous anyway, so its tabs share one node.
//
// If the browser closes the connection to IndexedDB, as Safari does, the node connects again.
//
// A browser may delete the database when space is short, with the pending changes;
// navigator.storage.persist() asks it not to. Writes then fail until the node is opened again. Safari deletes all that a site
// has stored, its service worker's files too, after seven days without use.
//
// A worker writes a write-ahead file, so a Content-Security-Policy should have "worker-src 'self' blob:". Otherwise writes are
// slower. To delete a device's data for certain, delete its database in IndexedDB, and then that file. It is in the origin's
// private file system, and its name is "martinelli-journal-" and the name of the database. Deleting the file alone damages the
// database.
//
// # Copies
//
// The node stores what a silo sends, and shows it when all is there. After a restart in the middle it fetches only the rest. A
// view that a silo computes is the exception: after a restart the node fetches its whole difference again. A silo ends the
// session of a device that takes less than 128 KiB a minute of a large variable.
//
// At 16,384 variables, and when the disk is full, the node releases those that were only read, the least recently used first.
// It keeps what is held or watched, what has pending changes, and what its views and processes depend on. While the disk is
// full, copies are updated in memory only, and must be fetched again after a restart.
//
// The silos ask rules and hooks about each variable and view: at each contact, every five minutes while that lasts, and after
// Recheck or Revoke. If they refuse, the node deletes its copy, the hold ends, and reads fail with grains.ErrDenied. The node
// then asks no peer for that variable until a silo allows it again, or until Release. A full disk does not prevent the
// deletion. But if there is no room to store the refusal, a peer may bring the copy back after a restart, until the next
// contact.
//
// A hook's context ends after five seconds, and the hook must return then. An error after that time is no refusal, and neither
// is one that wraps grains.ErrNotExecuted: the silo asks again later.
//
// A view that the node computes itself has no stored copy. Hold and Release of that view do nothing, so keep its sources held.
// A process runs for the keys that the node holds. At [Node.Local], the node computes views over families too.
//
// # Pending changes
//
// Changes wait while the node is offline, and while the silos have no majority. After a restart in the middle of a long queue,
// the node goes on there, and repeats one batch at most. A change that the silos have never had is accepted at any age, and
// after any number of offline starts.
//
// Every change passes the ledger, which every silo has. The ledger keeps a receipt on disk for each variable that the device
// has changed in its last eight incarnations, and in those of the last 30 days if it has peers. An incarnation lasts from Open
// to Close. A node whose database is in memory is a new device at each start.
//
// The ledger forgets a device 400 days after its last hand-in. It then keeps only how many changes it had counted: about 200
// bytes for good, and 9 for each receipt. A change whose answer was lost comes back as a refusal that is grains.ErrUnknown.
// Changes that remove or replace what it has added are refused with it. All pending changes of a forgotten device come back as
// unknown if it had more than 25,000 receipts.
//
// After a lost answer, a device can show its own increment twice until its next hand-in is answered. If a peer or a copy of its
// database has handed a change in, it can also show an element that was removed since, until it has fetched the variable after
// that answer. The silos apply each change once. If a peer knows that the silos have answered a change, but not how, the change
// waits for a silo or comes back as grains.ErrUnknown.
//
// # Groups on other devices
//
// The ledger applies a group in one entry, once, also in a cluster with several ledgers. A peer gets a pending group in one
// message, after all changes that waited before it. A device shows all that it holds of an applied group, or none of it,
// whoever sends it, and with its new keys in their ranges. Unless a friend has brought the group, the device then also shows
// all that devices and blocks have committed before. Both hold after a lost connection or a crash too.
//
// That has a price for each variable or family that a group has ever changed, and for no other. News and first copies of these
// variables wait in the cases below. Status.Waits names the cause. The device's own changes always show at once.
//
//   - The device cannot fetch something that it has a copy of, or a new key of a range. They wait from the next group on, and
//     so does Flush of their changes.
//   - A change of the device is pending, and others have changed its variable. They wait likewise, because the silos' state may
//     contain that change.
//   - New keys appear in a range faster than the device fetches them. They wait for a pause.
//   - The silos have no majority. A silo cannot tell then whether a replica has a part of a group.
//   - The device is offline, and a peer has later groups. They come only if the peer holds all of these variables that the
//     device holds. Otherwise the peer's changes wait too.
//   - The device is offline, and a peer lacks groups that the device has. No first copy comes from that peer.
//   - The device is offline, and a friend has later groups. They come only with the rest of those groups: see package friends.
//
// A silo that starts, or catches up from a snapshot, does not know which groups the snapshot stands for. So its devices compare
// all their copies again, and the snapshot counts as a group in this list.
//
// What a group does not promise:
//
//   - Replicas get a group variable by variable, as they get the writes of an atomic block. So reads at the silos, and views
//     that a silo computes, can show a part for a moment. A device that follows such a view and goes offline in that moment
//     keeps that copy. Validated reads in a block see all or none.
//   - A change that the device has no answer for still shows, even if an applied group has removed its element.
//   - A group does not wait for a write that was made at a silo outside of a block. That write may be on one replica only, and
//     may never arrive. Nor can a peer pass on the earlier changes of a variable that it does not hold, once the silos have
//     them.
//   - Two reads are two steps, also on the device that makes the group. The group may arrive between them.
//
// # Clocks
//
// The device's clock orders the writes of registers and maps. The node corrects it at each contact, when it jumps, and every
// five minutes while it is online. Writes of two devices within a few milliseconds may win in either order. A silo moves a time
// that is more than a second ahead of its own clock back to that bound.
//
// Offline, a node cannot tell a clock that is moved forward from sleep, nor notice most changes of the clock while it is
// closed. A step forward by more than Config.Keep hides its copies until the next contact. A step back shows them for longer,
// and the node's writes may lose.
//
// The clocks of a device and its peer may both be ahead. The peer then hands in the device's write of a register or a map
// only when the date of that write has come. If the date is more than an hour ahead, the write is refused with [ErrLost].
//
// # Copies of a database
//
// A database that is copied or restored while it is closed is safe. A running process that is cloned, as with a virtual
// machine, is found out at its next contact. If a clone restarts before that, changes that it has made since the cloning can be
// lost.
//
// Suppose that a database was opened with a clock far ahead, and a copy from that time is restored after more than eight later
// starts. Then the changes of its next incarnation can come back as refusals.
//
// A device tells by the ledger that the silos have gone back in time. It does not notice if they have lost only writes outside
// of blocks, since a copy that was taken while they ran. It may also miss the loss of its last hand-in, if the copy was taken a
// moment before that.
//
// # Peers
//
// A device proves its principal to a peer with a ticket from a silo, which is good for seven days. It drops the ticket when its
// login is refused. The devices of a principal share the secrets of their tickets. So all get a new ticket after Revoke, and
// when one login is refused during its session. Devices that are online get it at once, and then refuse peers with the old one.
// A device that is offline remains a peer of other offline devices, a lost one too, until it reaches a silo.
//
// A node has up to 16 connections to devices of its principal, and 16 to friends. One friend gets four of those. Browsers stay
// connected until a page is reloaded.
//
// # When changes are handed in
//
// A device hands in a single write at once. It batches writes that follow each other closely:
//
//   - Natively, writes in a loop are handed in after a quarter of a second at most.
//   - In a browser, writes without a pause are handed in when the loop ends, and after a quarter of a second at most. The
//     silos' answer to such a batch then delays two writes, by some milliseconds each.
//   - In a browser, five or more writes that are less than 50 ms apart, as in a drag, are handed in right after a write,
//     every 250 to 300 ms, and 50 ms after the last one. In a hidden tab, whose timers are slowed, that last hand-in may
//     be later.
//
// A page has one thread, so each hand-in and its answer delay some writes. Fewer hand-ins delay fewer writes, each for
// longer: half a second gave a higher p99. A long queue goes in batches. The device stores the answer to each, and
// Pending shrinks with it.
//
// Among three or more peers, each device soon gets each change once, along a tree. If a link breaks unnoticed, a change
// takes up to 750 ms longer at each hop, and more in a hidden tab.
package edge

// For maintainers.
//
// The decisions are made by a device.Machine, "the machine", which has no I/O and no locks. This package gives it a store,
// connections and a clock. Each input goes to the machine under Node.mu, usually through Node.step. Node.applyEffects then passes the
// machine's records to the writer and its messages to the lines, and wakes the callers that wait. Neither waits for disk or network.
//
//	node.go               Open, Close, step and await
//	engine.go             reads and writes by handles; block.go, group.go and local_views.go have their special cases
//	hold.go, range.go     which variables the node holds, and fetching one that is missing
//	writer.go, loop.go    the goroutine that writes the store, and how a page spaces its hand-ins
//	lines.go, ticks.go    sessions with the silo and with peers, and the machine's ticks
//	share.go, meet.go     friends, and connecting devices without a silo
//	embedded.go           what the worker of a web page needs beyond the public API
//
// # Terms
//
//   - A peer is another device of the same principal, which is the user. A friend is a device of another principal. A ticket
//     proves the principal to peers. A grant is a silo's signed permission to exchange a variable or a range with friends.
//   - A change is one write of one variable. To hand it in is to send it to the ledger, the silos' Raft log that applies it.
//   - A group is the changes of one [Node.Group]. Only a dataflow.Group is something else: the rows of one key of a view.
//   - The store is the device's database. A record is a key and a value in it. A record with a nil value deletes its key.
//   - A line is one session with a silo, a peer or a friend, with its queue of outgoing messages. The node is online while
//     Node.lines has device.Silo.
//   - The link is the remote.Link that connects to the silos again and again. A contact is a session with a silo.
//   - A copy is what the device has of a variable or a view that the silos have too.
//   - A page is the program in a browser. Some interfaces exist only so that a page does not link code that it never calls.
//   - circle.Driver is the interface through which the node reaches package friends.
//   - An embedded.Receipt is a record of package worker that is stored in the same write as a change. It has nothing to do with
//     the ledger's receipts above.
//   - The node is settled while it has a silo, and no change waits that it can show.
//   - A wire.Tail is a watcher's position in the recent deltas of a variable. Machine.Pull moves it to the present. Pull either
//     leaves the missed deltas in Tail.Novelties, or returns the whole state if it does not know the position.
//   - An error's fate says whether the operation has taken effect: wire.ErrNotExecuted says no, and wire.ErrUnknown perhaps.
//
// # A change in the machine
//
//  1. Make, MakeGroup or Remake numbers the change, and returns its records. It is now a draft, which is neither shown nor sent.
//  2. The caller passes the records to writer.commit before it releases Node.mu. So changes are stored in the order of their numbers.
//  3. The writer calls Stored, and the change shows and is handed in. Or it calls NotStored, which drops all drafts.
//  4. The silos answer. If they refuse the change, the machine takes it back and lists it in Refused.
//
// GiveWay(true) delays hand-ins until GiveWay(false). Hurry has all changes so far handed in at once, in spite of that.
//
// # A variable in the machine
//
// Hold asks for a copy until Release. Borrow asks for a copy that was only read, and Shed releases such copies to make room.
// Refresh has a copy compared with a replica again. These methods tell how far a variable has come:
//
//	Asked      the node is to hold it; that ends when it is released, or the silos refuse it
//	Read       fails with ErrNotHeld until a whole copy has arrived
//	Postponed  the silo could not serve it at the last try, and will be asked again
//	Lacking    it is postponed because the silo's build does not declare it
//	Current    the copy has been compared with a replica in this session, and gets each new delta
