// Package link, which is internal, routes calls to the silo that holds a grain, and requests to the leader of a log. It also has
// the transaction state that is sent along with calls. It knows the membership (package view) and messages (package actor), and
// hosts nothing. It is an engine, and not for applications: see docs/stability.md.
//
// It is separate from package cluster because a client coordinates transactions. Package cluster therefore imports the hosts
// (grains/host and txn/host, which run grains and transactions), which need routing themselves.
//
// Each silo, and each client that dials silos, has a [Router] (router.go) and a [Leader] (leader_client.go, leader_submit.go). The grain host and
// the transaction host share a [Branch] for each attempt of a transaction (branch.go, branch_changes.go, branch_changes_fetch.go, branch_checks.go).
// Most other files declare the services of a silo (services.go) and their messages. The codecs in format_gen.go are generated
// from the pb tags and directives.
//
// # Calls
//
// A [Router] sends a call in one envelope, with its deadline, its id, its transaction, and the chain of turns that wait for it. A
// silo that does not hold the slot forwards the call once, or names the holder. Package calling has the rules for retrying a
// call. If the silos that could serve it have lost their leases, the router gives up after three seconds, with wire.ErrNoLease.
// It waits for silos that have just started. No router retries a call that was refused for overload.
//
// A node that does not host a kind of stateless workers (grains that any silo may serve) learns from the first reply that any
// silo serves it, and spreads its calls from then on. Clients do not know the slots that //grain:place local or least-loaded has
// chosen: they route by the hash, and their calls are forwarded.
//
// # One-way calls
//
// An [Outbox] makes one-way calls, and limits their number and size. The receiving silo answers when the call has its turn or
// waits for it.
//
// On a silo, the one-way calls to one grain wait in a queue, and one goroutine runs them in batches ([Batch]). If the running
// call waits on its context, or the other calls have been queued for 10 to 20 ms (tuning.Values.TrayTime), each queued call gets
// a goroutine and waits at the grain. Until then other calls can overtake them, and they count only against the node's limit of
// 10,000 one-way calls, not against silo.Config.Queue and Calls. Calls of read-only and reentrant methods, and of stateless
// workers, each get a goroutine immediately.
//
// Calls of //grain:ordered methods bypass the outbox. They travel like ordinary calls, and the grain's silo queues them: see
// package grains/host.
//
// # Observers
//
// [Observers] are objects on a silo or a client that grains call without waiting. They are registered in a table on the node that
// hosts them. A node that calls an observer keeps a queue for it, and sends the queued calls in batches, one message at a time.
// It considers an observer gone when the observer's node reports that, or has not answered for 10 seconds. A silo dials only the
// address of a member, or an address that some silo has a connection with.
//
// # Background work
//
// An attempt to deliver a reminder, a durable call or an event is a wire.BackgroundCall. Its context has no deadline, so the
// router asks the other silo every 15 seconds whether it is still serving the attempt. That is how a lost reply is noticed.
//
// # Tags
//
// A tag pb:"7,…" gives a field its protobuf number, and //pb: directives describe whole messages, including those for types of
// other packages. if= writes a field only under that condition, with v as the message. max= and limit= make the decoder refuse a
// greater value or a longer list, and clamp= makes it read a greater value as the bound. get=, put=, add=, read= and write= name
// handwritten hooks. The generated functions are putName and consumeName. codegen/internal/formatc lists all options.
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - wire.ID: the kind and key of a grain. A wire.Invocation is a method with its arguments.
//   - id of a transaction: the number of its coordinator (Client) and a sequence number (Seq). A call from outside any grain has
//     an id of the same form (CallRequest.Root), which stays the same when the call is retried.
//   - ledger: a Raft log that commits transactions. Ledger 0 is on all silos, and orders the changes that transactions make to
//     variables. Ledgers 1 to view.Ledgers.Count, if any, are each on a subset of the silos. A position is the index of an entry,
//     and a format is a version of the ledger's encoding.
//   - version of a state: the attempt that has written it.
//   - tuning parameters (package tuning): settings of the whole process, which tests vary. A faults.Switch breaks a rule on
//     purpose, for tests.
//   - view: in this package nearly always a version of the membership, a view.Table.
//   - store: a silo's data directory. Its id is the view.SiloID. A view.Run is one incarnation of a silo. A node is a silo or a
//     client. A session is the connection of a device or a client through Silo.Edges or Silo.API.
//   - holder, owner: the silo that serves a grain's slot. A commit.Holder is something else: the attempt that a call runs for.
//   - grant: a silo's right to serve one slot of one kind, with its fencing token.
//   - attempt of a transaction: one execution of its atomic block. The coordinator is the node on which the transaction began.
//   - attempt of a call or of background work: one sending of the call, or one execution of the work.
//   - branch: an attempt of a transaction as one node sees it. A record is what the attempt has read and written at one grain.
//   - to wound an attempt: to ask for its abort on behalf of an older transaction, as in wound-wait locking.
//   - check: a read of a variable that must still be valid when the attempt commits.
//   - decision: the commit record of a transaction. A proposal is any entry on its way to the leader of a ledger. A prepare is
//     one ledger's part of a transaction that spans several ledgers. It reserves states until the decision.
//   - plan: the grains that a transaction declares in advance that it will call. The transaction reserves a position in the queue of
//     each, which is ordered by timestamp: see commit.Lines.
//
// Some exported names use non-standard words:
//
//   - block, as in [CallRequest.Block] and [ServiceBlocks]: a transaction.
//   - try, in [CallRequest.Try] and [ServiceTries]: an attempt of background work.
//   - doom, in [Branch.Doom] and [CallReply.Doomed]: to mark an attempt for abort, whatever its function returns.
//   - [Fate]: the classification of a request without a reply: not executed, too large, or unknown.
//   - tray, in [KeepTray] and tuning.Values.TrayTime: the queue of one-way calls to one grain.
//   - pass, in [ModePass], [Branch.Passed] and Branch.PassOwn: early lock release.
//   - cut, in [ModeCut] and the requests to a leader: a snapshot read.
//   - Branch.Lane: the serial execution of conflicting transactions.
//   - station, in [ReportStation]: an instance of a dataflow operator or source on one silo.
//   - guests, in [GuestsVersion]: clients and devices.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package link
