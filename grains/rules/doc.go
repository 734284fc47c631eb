// Package rules says what clients and devices may do. Write the rules beside the declarations that they are about:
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
// Give them to every silo, as Config.Rules. The silos then deny clients and devices all that no rule allows. One rule that
// allows something is enough. Grains, processes and the silos' own code are never asked about.
//
// Return the rules from a function, and not from a variable: then a page for the browser does not contain them.
//
// A silo refuses to start with a rule that does not fit its declaration. Rules hold for devices, sessions and clients at the
// silos' port alike.
//
// # What rules read
//
// A [Request] shows what its session has written or handed in. For a write in an atomic block or in a device's group, it shows
// their earlier writes too. If a device hands in a membership and a comment, the comment waits until the membership is
// committed.
//
// Changes that a peer carries, or that are handed back after a restore, come in another order. If a rule refuses one after it
// has read another variable, the silo tries the change again for five seconds. It goes on for up to a minute while more such
// changes come.
//
// Other changes show when the nearest replica has them, also those that a grain has made for the session. So a member who was
// just removed may get one more write through. But nobody is refused for that reason: if a rule refuses after it has read a
// variable, the silo asks it again, on all that was committed before. Only a write that has reached no silo but one that is
// down is missed. If the silo cannot reach the ledger or most replicas, a device's change waits.
//
// A [Who] is also asked before a request of more than 1 KiB is decoded, and twice about a request with an idempotency key. Its
// refusal does not count for a repetition under that key.
//
// # Clients at the silos' port
//
// A silo cannot tell who has made the parts of a block that such a client commits. So rules judge all its writes of variables
// as the client's own, and only [Admin] lets it publish or start a saga there. With [Group] it can read the pages of a view's
// key, but it needs [Follow] for All and Watch.
//
// # Hooks in place of rules
//
// Config.Authorize and Config.AuthorizeRead of a silo see every request. A hook that stands in for rules must know the
// following.
//
// The framework adds methods to yours, which clients can call. So list the methods that you allow. Authorize sees these names:
//
//   - Of each grain: Reminders lists reminders and durable calls, and ClearReminder withdraws any of them. Setting the reminder
//     of a method, clearing it by its generated Clear function, and storing a durable call have the name of that method.
//   - Of a stream: Publish, PublishLater (in a block), and Events.
//   - Of a saga: Start, Wait, Status, Data, Signal, Cancel, Resume, Abandon, Delete and List.
//
// AuthorizeRead is asked about the events of a stream only with Config.AuthorizeEvents. Without that, a silo with hooks logs a
// warning about the streams that rules do not guard. It is asked about a range as about the list of the whole family, unless
// Config.AuthorizeRanges is set.
//
// The variable dataflow.outputs has a copy of what processes have written. No session writes it, and no rule but Admin lets a
// client read it. A device holds only the records of what it may read. Hooks are asked about other reads of it: refuse those,
// unless the client calls dataflow.Unmoved.
//
// Before a session gets the result of a call in its own atomic block, Authorize is asked about each variable and each grain
// that the call has changed. Method is empty then. A refusal ends the block with txn.ErrAborted and grains.ErrDenied. A call
// that changes nothing requires only the right to call. The silo remembers a method by which a principal has tried a refused
// change, also in txn.ReadAtomic. From then on it asks about the grain before that method runs in a block of this principal.
//
// So a hook that refuses only the empty Method tells the session that a call would have changed something. That happens once
// after each start of each silo, and every time for a grain that the call reaches through another. To refuse the call before it
// runs, use rules, or have the hook look at InBlock of grains.HookOf.
//
// Nothing is decoded until a hook asks for it. A hook that does not look at the operation is asked once for each variable of a
// hand-in.
package rules

// For maintainers: each exported constructor returns a Rule about one kind (a declared grain, variable, view, stream, saga, room
// or store of files). rules.go has what they share. A silo indexes its rules in a Book (book.go) when it starts, and asks that
// about each request. The details of a request are in its context, as a wire.Asked.
//
// # Terms
//
// An action is what a request does, such as a read or the call of one method. A part is one element, amount or set of arguments
// in a request, which a Which decides about. A write gives the parts that it adds, and takes those that it removes. A session is
// a connection through Silo.Edges or Silo.API. The silos' port is the one on which silos talk to each other.
