// Package gateway, which is internal, is the silo's side of sessions (package session). It admits clients without a listening
// port and edge nodes, and acts on their behalf in the cluster. Applications use it through Silo.Edges. It is an engine, and not
// for applications: see docs/stability.md.
//
// A [Handler] turns HTTP requests into sessions. A [Host] holds the sessions of one incarnation of a silo. The remote end of a
// session is a node ([Guest]), which the host's [Part]s serve. A node is never trusted: whatever it sends is checked under its
// principal.
//
// An API session ([Visitor]) is the equivalent of a session for a caller of Silo.API. It runs the checks of a session on the
// request's own goroutine. A grain method on the same silo runs on another goroutine, so that the request can end at its deadline.
//
// Package cluster/silo/internal/edges builds the host and its parts.
//
// # Parts
//
//	admission     handler.go, host.go, admission.go, claims.go, revoke.go; for API sessions reception.go
//	[Clients]     clients.go, calls*.go, transactions*.go, variables.go, observers.go
//	[Holds]       holds*.go (to devices), push*.go (from devices), friends*.go, history_markers.go, unknown_variables.go
//	[Views]       views*.go
//	[Peers]       peers*.go
//	[Visitor]     visitor*.go
//	limits        quota*.go, decoded_size.go, authorize_early.go, reserve.go
//
// # Terms
//
// The [glossary] defines the common terms. This package also uses these:
//   - A node is a client or a device that has a session. An API session has no connection: the handler of Silo.API calls its
//     methods. It has a [Guest] too, so the code that serves nodes also serves it, and calls it a node. A [Reception] checks
//     logins and creates API sessions.
//   - The login function is the first parameter of Silo.Edges and Silo.API. The application supplies it, and it returns the
//     principal of an HTTP request. Error messages call it the authentication function.
//   - The hooks are Authorize and AuthorizeRead. Here they include the rules: package guard combines both. A hook allows,
//     refuses, or is undecided because it failed or ran out of time. Its answer is a decision. Only a refusal is final.
//   - A recheck (Silo.Recheck) makes the silo ask the hooks again about one variable or view.
//   - A request's decoded size is the memory that it will decode to. Functions named Weigh compute it. A small request has at
//     most 1 KiB.
//   - A request's execution status (called Fate in the code) has three values: run, not run, and unknown.
//   - An attempt is one execution of a transaction's function. A transaction that loses a conflict makes another attempt.
//   - An id identifies a call or a transaction, so that its outcome can be queried. It begins with a number from the ledger.
//   - A device session is the silo's state for one connected device. It has a hold for each variable that the device has fetched.
//   - A novelty is the new part of a delta. Replicas send the silo the novelties of the variables in which it has registered an
//     interest (variablehost.Interests). They wait in a device session's backlog until a flush sends them.
//   - A push (commit.HandIn) is one batch of a device's changes. A unit is a group, or one change outside of groups. A sequence
//     is the numbered changes that a device has made to one variable since it opened its database. The ledger counts each change
//     of a sequence once, applied or refused, in the sequence's receipt.
//   - A change is relayed if a peer or a friend pushes it on behalf of its author. Friends are devices of other principals. A
//     no-op change (device.Void) has no operation, and only keeps the numbers consecutive.
//   - A cut (device.Cut) is a position of the ledger up to which a device was sent every group completely. A grouped kind is a
//     kind of variable that some group has changed.
//   - A history marker (device.Mark) names a state of the ledger, or of one silo's variables. A device remembers the markers that
//     it has seen (device.Past). A new restore epoch (Mark.Era) begins whenever the cluster may have been rolled back.
//   - In views*.go, a group is the rows of one key of a view, as in dataflow.Group.
//   - A ticket is the secret by which peers trust each other. A signal is a message by which they set up a connection.
//   - A dot names one addition to a variable, by an actor and a counter. A run (crdt.Run) is consecutive dots of one actor.
//   - An incarnation of a device (commit.Opening) lasts from one opening of its database to the next. The device creates its dots
//     under the incarnation's name. The ledger gives them names of its own when it applies the change.
//   - A stale variable is one of which a device may have missed a delta. The device fetches it again.
//   - A session opens with the node's hello, its first message. The silo answers with a welcome, or refuses the session.
//   - A range is all keys of a family that begin with one prefix. A device may hold a range as a whole.
//   - A digest is a summary of a device's copy of a variable, from which a replica computes what the copy lacks.
//   - A position is the index of an entry in the ledger, unless a comment says otherwise.
//   - A principal's share is the amount of a resource that it may use without borrowing from the pool that all principals have in
//     common: see [Quota]. Its account (quota.Account) counts what it uses.
//   - A client with a listening port connects to the silos' own port and needs no session. Comments also call it a client at the
//     silos' port.
//   - A plain HTTP request is a request to Silo.API that is not a WebSocket.
//   - A record of a process (package record) is the hidden variable that stores what a dataflow process has written for one key.
//   - Throttling delays the work of a principal while other principals need the silo. It never refuses a request.
//
// # State of a node
//
// Each part has a type for its state of one node: client (clients.go), deviceSession (holds.go) and viewSession (views.go). The
// receiver d is a deviceSession in holds*.go and push*.go. Guest.sessionQuota connects the node to the account of its principal.
// Its methods acquire and release count a resource. Its methods chargeAndWait and chargeValidation charge work, by which the
// principal is throttled.
//
// A hold has four states. It is requested when a fetch names its variable (deviceSession.requestHold). It is allowed when the hook has
// agreed (deviceSession.applyDecision). Only then is it in Holds.byVariable and receives novelties. It is stale from a missed novelty
// until the next fetch. A recheck sets needsRecheck and clears allowed, so that the hook is asked again. deviceSession.release ends a
// hold in any state.
//
// # Asking hooks
//
// The context of a hook is a wire.Asked. The gateway fills in what it knows, and reads back what the hook has done:
//
//	Op, Args  the encoded operation or arguments. They are decoded only if a rule or a hook looks at them
//	Looked    a rule or a hook has looked at them, so the decision applies to this request only
//	Weigh     checks the decoded size before Op is decoded; an error prevents the decoding
//	Names     translates the device's dots to the ledger's, for rules
//	Reads     called with each variable that a rule or a hook reads
//	Written   the variables that must be read at all replicas (fresh_reads.go)
//	Doubt     a read may have been out of date. Package guard then asks again, with fresh reads, before it refuses
//
// A decision is nil, a refusal, or any other error, which means "not now". The function isRefusal distinguishes the last two.
//
// # Answers to a push
//
// The changes of a sequence are numbered from 1, and the ledger accepts them only in that order. So a change that is refused
// permanently still goes to the ledger: without its Op, and with a Refusal, which is a commit.Cause. CauseDenied means that the
// principal may not write, and CauseInvalid that the change itself is invalid. A change that has to wait stays out of the ledger,
// and so must the rest of its sequence.
//
// The device receives a commit.Handed. It contains the position of the entry, the deltas that the changes produced, and a
// commit.Answered for each sequence. In a commit.Answered, Receipt.Count is the number of changes that the ledger has counted,
// and Before is the number that it had counted before this push. Stop is the reason why the ledger accepted no more: CauseLater
// means "send them again". The device also resends the changes that no answer mentions.
//
// # Sizes
//
// A silo checks these limits while it decodes a request, before it asks rules and hooks:
//
//   - The key of a grain has up to Config.MaxKey of the silo, and arguments or one operation up to MaxMessage. More is
//     ErrTooLarge. Code in a silo may use any key, and so can reach everything that is stored.
//   - The kind and key of a variable have up to 4 KiB together. More is ErrTooLarge, and in a device's message it ends the
//     session.
//   - Other names have up to 1 KiB, and the name of a view 8 KiB. More is ErrDecode.
//   - One push has up to 512 changes, whose names have 256 KiB together. One message fetches or releases up to 256 variables.
//     More ends the session. Devices send the rest in the next message.
//
// These are checked later:
//
//   - A session has up to 1,024 unanswered requests, which may total 32 MiB including their answers. More is ErrOverloaded.
//   - Answers that a session has not read yet may total 16 MiB, or twice MaxMessage if that is more. Further reads wait, and so
//     do calls whose results are usually large. One answer of any size gets through.
//   - A session has up to 1,024 observers; more is ErrOverloaded. It follows up to 1,024 views or keys of views; more is
//     ErrTooLarge.
//   - The kind and key of a grain whose state is in NATS have about 2,800 bytes (natskv.Config.MaxControlLine). More is
//     ErrTooLarge for that grain, unless the bucket has it already.
//   - The key of an event has up to 1,024 characters in a subject. More is a *grains.Invalid.
//   - One write to a counter has an amount of up to 2⁵⁶, and less while the counter is nearly full. More is ErrTooLarge, or a
//     refused change.
//   - The time of a write is at most one second ahead of the silo's clock. A later time is moved back.
//
// # Memory for decoding
//
// Decoding a request, a message of a device, an operation or a digest allocates at most 16 times its bytes, plus a constant. But
// an element of a list, a map or a set takes the size of its type, even if it is empty on the wire.
//
// So the silo computes how much memory a session's arguments, events, saga data and changes will need, before anything decodes
// them. Above 1 KiB, a rule must first have admitted the sender. The result may be 12 times the encoded size plus 16 times
// MaxMessage, and counts against the principal's Memory quota. More is ErrTooLarge: by default, a call may have 16,000 empty
// elements of 1 KiB.
//
// In a type with pointers, each nested struct or empty string may count as the largest value that the pointers point to. Lists
// inside a protobuf message are not counted. Calls of clients at the silos' port have the same limit, and so do the changes that
// a device makes. A device ignores a variable of a peer that sends far more. Stored values and the calls of silos have no limit.
//
// # Quotas
//
// [Quota] has the limits that can be set. All sessions without a principal count as one principal. Clients at the silos' port
// have no quota. Of Silo.API, each WebSocket counts as a session, and all plain HTTP requests of a principal as one more.
//
// An OverQuota names the quota and the time to wait. Clients and devices wait that long and ask again. They return the error only
// if their context would end first, or the wait is longer than 30 seconds. A device resends a change every second. The log names
// the principal once a minute.
//
// These limits have no field in Quota:
//
//   - A grain has 64 open iterators, and 64 more for principals that have fewer than 4 there. A silo has about 2,000 (by
//     Config.CallBytes), and 500 more for principals that have fewer than 32. More is ErrOverloaded. All who may call one grain
//     share its queue.
//   - A silo sends 16 large variables at a time, and 12 of them to the devices of one principal. Others wait.
//   - The ledger keeps 4 MiB of records of which variables a principal's groups were the first to change together: about 10,000
//     different pairs. It forgets the oldest. A friend's copy then waits at a device that lacks those groups.
//   - As many connections as [Config.MaxSessions], and at least 256, may wait to be admitted, each for 10 seconds. Beyond that,
//     the one that has waited longest is closed.
//   - A ledger keeps 128 MiB of outcomes of a principal's transactions, and forgets the oldest.
//   - Once the ledger has given out 49,152 numbers for ids, a principal keeps 1,024. Its oldest numbers become invalid, and their
//     clients get new ones.
//
// # Transactions of sessions
//
// The function of a session's transaction has [Config.BlockTime], 10 seconds, for all its attempts. The commit does not count.
// After that time the transaction ends with txn.ErrAborted, and its locks are released.
//
// Slow transactions put their principal into debt at their silo. The debt is the time that each transaction runs beyond its first
// second, up to 20 seconds in total. Waiting for the first result is free, and later waiting counts half, up to 5 seconds. One
// second of debt is repaid in ten seconds. The next transactions of the principal count as younger by its debt, and older
// transactions take their locks. A transaction gets up to 20 seconds if its principal has at most 2 seconds of debt, so it
// outlasts the transactions that it waited for. All these times scale with BlockTime.
//
// # What only silos can do
//
// Whatever rules and hooks say, no client or device can deliver an event to a grain, or advance a saga. None can list, set or
// clear the reminders of a saga or a stream. None can list the runs of a saga through any key but the empty one, or read their
// index as a view.
//
// The name that a session gives to PublishOnce counts for its principal alone, and so does a grains.CallKey that it passes on.
// This requires that the session's silo declares the stream. Silos and the clients at their port share their names.
//
// Whoever has the reference to an observer can call it. A reference has 64 random bits, and errors show only three digits of
// them. A silo dials the address in a reference only if it belongs to a member, or to a client that is connected to some silo.
//
// # Devices
//
// The silo keeps no copy of what devices hold. One replica of each variable answers the device's digest, and then passes
// on the new part of every delta. A device that lags by 256 KiB is told to fetch the affected variables again.
//
// For a range, the device's silo asks each silo once for the keys with the prefix. Keys are sorted there, so the cost
// grows with the range and not with the family. From then on, each replica sends the name of a key that changes. The silo
// passes it on if the device may read the key and does not hold it. The device then fetches it like any variable.
//
// Every device must show a group of changes atomically. A cluster without groups takes none of these steps:
//
//  1. Before the first group changes a family, all silos record that family in the ledger. A silo that was removed may miss that
//     record, so replicas send it nothing for its devices until it has joined again.
//  2. From then on, a silo sends its devices the ledger's deltas itself, entry by entry. So each message ends at a position of
//     the ledger, never within a group.
//  3. What a replica sends of such a family waits until the silo's ledger has caught up with the leader's.
//
// # Hooks
//
// A slow hook delays few other variables. While AuthorizeRead is slow for one variable, the silo asks about the next after 100
// ms. If Authorize keeps running out of time for one variable, it delays the changes of the others once per session. Recheck
// stops sending first, and asks the hook at the device's next fetch, because a slow hook must not prolong a permission.
//
// A hook that refuses only an access whose Method is empty, which is a write of a grain's state in a transaction, is asked after
// a principal's first attempt, and not before it. The reason is that programs call getters in transactions without declaring them
// readonly. Before such a getter runs, the silo cannot distinguish it from a method that checks a PIN and writes only when the
// PIN is wrong. Rules, and hooks that look at InBlock, refuse before the call.
//
// The silo of a session adds the principal to the names that the session gives to PublishOnce (scopedName); the silo of the
// stream does not. The reason is that the session's silo retries calls when a grain moves, and the name must stay the same
// whichever build hosts the grain.
//
// # Memory for answers
//
// Everything that a session receives passes through its session.Meter, which counts it in the account of its principal
// (quota_session.go, package quota).
//
// A handler reserves memory in its session before it fetches an answer. The size of a call's result is not known in advance, so
// the gateway reserves the size of the method's recent results, if they were above 16 KiB (reserve.go). If it reserved MaxMessage
// for each call, only 16 calls of a session could run at a time, and calls that wait for each other would hang. The principal's
// share bounds the first burst of large results: a result beyond it becomes ErrUnknown. When no capacity is left, one request at
// a time may still proceed. Decoders count the memory of a list before they allocate it.
//
// [glossary]: https://github.com/martinelli-go/martinelli/blob/main/docs/glossary.md
package gateway
