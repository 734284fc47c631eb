// Package link, which is internal, routes calls to the silo that holds a grain, and requests to the leader of a log. It
// also has what an atomic block sends with its calls. It knows the membership (package view) and messages (package
// actor), and hosts nothing.
// It is an engine, and not for applications: see docs/stability.md.
//
// It is separate from package cluster because a client coordinates blocks. So package cluster imports the hosts, which need
// routing themselves.
//
// Each silo and each client that dials silos has a [Router] (router.go) and a [Leader] (lead.go, submit.go). The hosts of
// grains and of blocks share a [Branch] for each attempt (branch.go, changes.go, changes_fetch.go, checks.go).
// Most other files declare the
// services of a silo (services.go) and their messages. The codecs in format_gen.go are generated from the pb tags and
// directives.
//
// # Calls
//
// A [Router] sends a call in one envelope, with its deadline, its id, its block, and the chain of turns that wait for it.
// A silo that does not hold the slot forwards the call once, or names the holder. Package calling has the rules for
// sending a call again. If the silos that could serve it have lost their leases, the router gives up after three seconds,
// with wire.ErrNoLease. It waits for silos that have just started. No router repeats a call that was refused for
// overload.
//
// A node that does not host a kind of stateless workers learns from the first reply that any silo serves it, and spreads
// its calls from then on. Clients do not know the slots that //grain:place local or least-loaded has chosen: they go by
// the hash, and are forwarded.
//
// # One-way calls
//
// An [Outbox] makes one-way calls, and bounds them. The receiving silo answers when the call has its turn or waits for
// it.
//
// On a silo, the one-way calls to one grain stand in a queue, and one goroutine makes them in batches ([Batch]).
// If one of them waits on its context, or the others have stood for 10 to 20 ms (tuning.Values.TrayTime), each gets a
// goroutine and waits at the grain. Until then other calls overtake them, and they count only against the node's 10,000
// one-way calls, not against silo.Config.Queue and Calls. Calls of read-only and reentrant methods, and of stateless
// workers, each get a goroutine at once.
//
// Calls of //grain:ordered methods bypass the outbox. They travel like ordinary calls, and the grain's silo queues them: see
// package grains/host.
//
// # Observers
//
// [Observers] are in a table of the node that has them. A node that calls one keeps a queue for it, and sends what has
// collected there in one message after another. It takes an observer for gone when the observer's node says so, or has not
// answered for 10 seconds. A silo dials only the address of a member, or one that some silo has a connection with.
//
// # Background work
//
// A try of a reminder, a durable call or an event is a wire.BackgroundCall. Its context has no deadline, so the router
// asks the other silo every 15 seconds whether it still serves the try. That is how a lost reply is noticed.
//
// # Tags
//
// A tag pb:"7,…" gives a field its protobuf number, and //pb: directives describe whole messages, also of foreign types.
// if= writes a field only under that condition, with v as the message. max= and limit= make the decoder refuse a greater
// value or a longer list, and clamp= makes it read a greater value as the bound. get=, put=, add=, read= and write= name
// handwritten hooks. The generated functions are putName and takeName. codegen/internal/formatc lists all options.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - wire.ID: the kind and key of a grain. A wire.Invocation is a method with its arguments.
//   - id of a block: the number of its coordinator (Client) and a sequence number (Seq). A call from outside any grain
//     has such an id too, its root, which a repetition keeps.
//   - ledger: a Raft log that decides blocks. Ledger 0 is on all silos, and orders what blocks do to variables. Ledgers 1 to
//     view.Ledgers.Count, if any, are on some silos each. A position is the index of an entry, and a format is a version of
//     the ledger's encoding.
//   - version of a state: the attempt that has written it.
//   - tuning: settings of the whole process, which tests vary. A faults.Switch breaks a rule on purpose, for tests.
//   - view: in this package nearly always a version of the membership, a view.Table.
//   - store: a silo's data directory. Its id is the view.SiloID. A view.Run is one incarnation of a silo.
//   - holder, owner: the silo that serves a grain's slot. A commit.Holder is something else: the attempt that a call runs for.
//   - grant: a silo's right to serve one slot of one kind, with its fencing token.
//   - try: one sending of a call, or one execution of background work.
//   - attempt: one execution of an atomic block's function. The coordinator is the node on which the block began.
//   - branch: an attempt as one node sees it. A record is what the attempt has read and written at one grain.
//   - doom: to make an attempt fail, whatever its function returns. To wound is to ask for that, on behalf of an older block.
//   - check: a read of a variable that must still hold when the attempt commits.
//   - decision: the commit record of a block. A proposal is any entry on its way to the leader of a ledger.
//   - plan: the grains that a block says in advance that it will call. The block takes a place in the line of each, a queue
//     in the order of timestamps: see commit.Lines.
//   - fate: what is known of a request without a reply: not executed, too large, or unknown.
//
// Some exported names keep older words:
//
//   - tray, in [KeepTray] and tuning.Values.TrayTime: the queue of one-way calls to one grain.
//   - pass, in [ModePass], [Branch.Passed] and Branch.PassOwn: early lock release.
//   - cut, in [ModeCut] and the requests to a leader: a snapshot read.
//   - Branch.Lane: the serial execution of blocks that collide.
//   - station, in [ReportStation]: an instance of a dataflow operator or source on one silo.
//   - guests, in [GuestsVersion]: clients and devices.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package link
