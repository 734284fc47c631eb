// Package rules declares authorization rules: what clients and devices may do. Write the rules next to the declarations
// that they protect:
//
//	func member(ctx context.Context, r rules.Request[BoardID]) (bool, error) {
//		return Members.At(r, r.Key).Contains(ctx, r.Principal)
//	}
//
//	func own(_ context.Context, r rules.Request[BoardID], c Comment) (bool, error) {
//		return c.Author == r.Principal, nil
//	}
//
//	func Rules() []rules.Rule {
//		return []rules.Rule{rules.Read(Comments, member), rules.Add(Comments, member, own), rules.Remove(Comments, member, own)}
//	}
//
// Pass them to every silo as Config.Rules. The silos then deny by default: clients and devices can do only what at
// least one rule allows. Grains, processes and the silos' own code are never checked.
//
// Return the rules from a function instead of storing them in a variable. That keeps them out of the WebAssembly bundle
// for the browser.
//
// A silo refuses to start with a rule that does not fit its declaration. Rules apply to devices, sessions and clients
// at the silos' port alike.
//
// # What rules read
//
// Reads through a [Request] see what its session has written or pushed. For a write in a transaction or in a device's
// group, they also see the earlier writes of that transaction or group. If a device pushes a membership and a comment,
// the comment waits until the membership is committed.
//
// Changes that a peer forwards, or that are resubmitted after a restore, can arrive out of order. If a rule denies one
// of them after reading another variable, the silo retries the change for five seconds. It keeps retrying for up to a
// minute while more such changes arrive.
//
// Other changes become visible to rules when the nearest replica has them, including those that a grain has made for
// the session. So a member who was just removed may get one more write through. But a stale read does not cause a
// denial: if a rule denies a request after reading a variable, the silo evaluates it again, against everything that was
// committed before. The only writes that this misses are those that exist solely on a silo that is down. If the silo
// cannot reach the ledger or a majority of the replicas, a device's change waits.
//
// A [Who] is also evaluated before a request of more than 1 KiB is decoded, and twice for a request with an idempotency
// key. A denial by the Who does not apply to a retry with that key.
//
// # Clients at the silos' port
//
// The silos' port is the one on which silos talk to each other. A silo cannot tell who produced the parts of a transaction that a
// client at that port commits. So rules treat all its writes to variables as the client's own, and only [Admin] lets it publish
// or start a saga there. With [Group] it can read the pages of a view's key, but it needs [Follow] for All and Watch.
//
// # Hooks in place of rules
//
// Config.Authorize and Config.AuthorizeRead of a silo see every request. If you use these hooks instead of rules, note
// the following.
//
// The framework adds methods to yours, which clients can call. So list the methods that you allow. Authorize sees these names:
//
//   - For each grain: Reminders lists reminders and durable calls, and ClearReminder withdraws any of them. Setting the reminder
//     of a method, clearing it by its generated Clear function, and storing a durable call all use the name of that method. A
//     delayed call needs both that name and ClearReminder, because it can replace another. AlwaysActive sets and clears
//     grains.SetAlwaysActive, which is never allowed to sessions.
//   - For a stream: Publish, PublishLater (in a transaction), and Events.
//   - For a saga: Start, Wait, Status, Data, Signal, Cancel, Resume, Repair, Abandon, Delete and List. Clients can never call the
//     methods by which runs, their children and their limiters call each other.
//
// AuthorizeRead is asked about the events of a stream only with Config.AuthorizeEvents. Without that, a silo with hooks
// logs a warning about the streams that rules do not guard. AuthorizeRead sees a read of a range as a request to list
// the whole family, unless Config.AuthorizeRanges is set.
//
// The variable dataflow.outputs has a copy of what dataflow processes have written. No session may write it, and no rule but
// Admin lets a client read it. A device holds only the records of what it may read. Hooks are asked about other reads of it: deny
// those reads, unless the client calls dataflow.Unmoved.
//
// Before a session gets the result of a call in its own transaction, Authorize is asked about each variable and each
// grain that the call has changed. Method is empty then. A denial aborts the transaction with txn.ErrAborted and
// grains.ErrDenied. A call that changes nothing requires only the right to call. The silo remembers each method through
// which a principal has attempted a denied change, even in txn.ReadAtomic. From then on it asks about the grain before
// that method runs in a transaction of this principal.
//
// So a hook that refuses only the empty Method reveals to the session that a call would have changed something. That
// happens once after each start of each silo, and every time for a grain that the call reaches through another. To
// refuse the call before it runs, use rules, or have the hook look at InBlock of grains.HookOf.
//
// Nothing is decoded until a hook asks for it. A hook that does not look at the operation is asked once per variable in
// a push.
package rules

// For maintainers: each exported constructor returns a Rule about one kind (a declared grain, variable, view, stream, saga,
// presence room or file store). rules.go contains the code that the constructors share. When a silo starts, it indexes its rules
// in a Book (book.go), in which it then looks up each request. The details of a request are in its context, as a wire.Asked.
//
// # Terms
//
// An action is what a request does, such as a read or the call of one method. An item is one element, amount or set of arguments
// in a request; a Which allows or denies each item. A write adds some items and removes others. A session is a connection through
// Silo.Edges or Silo.API. A request is checked early (wire.Asked.Early) if it is not decoded yet: only its Who is evaluated then.
