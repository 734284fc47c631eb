// Package link routes calls to the silo that holds a grain, and requests to the leader of a log. It also has what an
// atomic block sends with its calls. It knows the membership (package view) and messages (package actor), and hosts nothing.
// It is an engine, and not for applications: see docs/stability.md.
//
// It is separate from package cluster because a client coordinates blocks. So that package imports the hosts, which need
// routing themselves.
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
// On a silo, the one-way calls to one grain stand in a queue, which the code calls a tray, and one goroutine makes them.
// If one of them waits on its context, or the others have stood for 10 to 20 ms (tuning.Values.TrayTime), each gets a
// goroutine and waits at the grain. Until then other calls overtake them, and they count only against the node's 10,000
// one-way calls, not against silo.Config.Queue and Calls. Calls of read-only and reentrant methods, and of stateless
// workers, each get a goroutine at once.
//
// # Observers
//
// [Observers] are in a table of the node that has them. A node that calls one keeps a queue for it, and sends what has
// gathered there in one message after another. It takes an observer for gone when the observer's node says so, or has not
// answered for 10 seconds. A silo dials only the address of a member, or one that some silo has a connection with.
//
// # Background work
//
// A try of a reminder, a durable call or an event is a wire.BackgroundCall. Its context has no deadline, so the router
// asks the other silo every 15 seconds whether it still serves the try. That is how a lost reply is noticed.
package link
