// Package api is the handler of Silo.API. It turns HTTP requests and the messages of sockets into a front.Request, and serves it
// through a gateway.Visitor, which asks the rules and counts the quotas. Package front has the operations on variables and views,
// and this package has the operations that require a silo. docs/http.md lists the routes, and package front describes the
// protocol of the socket.
//
// A plain HTTP request goes from http.go through routes.go and body.go to caller.do in calls.go. A message of a socket gets there
// from socket.go. Watches, events and iterators answer through sse.go.
//
// # Terms
//
//   - The login function is the first parameter of Silo.API. The application supplies it, and it returns the principal of a
//     request.
//   - An API session (gateway.Visitor) represents one principal at the silo. A caller is this package's wrapper of it. A
//     gateway.Reception checks logins, and creates API sessions.
//   - A problem (front.Problem) is an error as JSON. Its field Fate is the execution status: the request has run, it has
//     not, or that is unknown.
//   - An in-process request (front.Inner) comes from another handler in this process, such as that of package grpcapi.
//   - Visitor.Hold counts bytes against the principal's Memory, and Visitor.Weigh counts the memory that a value decodes to.
//     Visitor.Pace throttles a principal while other principals need the silo.
//   - The group of a view is the key by which its rows are selected. A store is a named collection of files.
//   - A kind is a named declaration of the application: a grain type, a variable, a view, a stream, a saga or a store. A kind is
//     served if Config.Serve names it.
//   - A plain HTTP request is one that is not a WebSocket. A socket is a WebSocket, and its hello is the client's first
//     message.
//   - A front.Request is any request, whichever transport delivered it. Op is the operation, such as "call" or "watch". Name and
//     Key are the kind and the key of its target, and Body is JSON. Once is the idempotency key.
//   - A front.Ran wraps the error of a request that has run. front.Run, NotRun and Unknown are the three values of Fate. A
//     problem with Retry set may be sent again.
//   - An update (front.Update) is one message of a watch, of events or of an iterator. Its Position is where a client resumes.
//   - A transcode.Kind describes a kind's types, so that JSON can be turned into the encoding of grains and back. A wire.Encoded
//     is a value that stays in that encoding. A wire.Kind, which Hosted returns, is the application's generated declaration.
//
// # Requests
//
// A package main in cmd/shop counts as "shop" in the name of a kind. The parameter ?key= never replaces another key in the
// path. A body is JSON in UTF-8, UTF-16 or ISO-8859-1, with or without a byte-order mark. The content types that "curl -d" and
// fetch set by default count as JSON. Objects and arrays may be nested 100 levels deep. An array of fixed length that JSON
// leaves out is filled with zeros, up to eight times MaxBody in all.
//
// All silos ask the same replica of a variable while that replica is up, so a caller reads its own writes. An increment or a
// splice with an idempotency key runs as a transaction. A watch of a view combines the changes of up to 200 ms.
//
// Requests about files are routed and counted here, and served by the host of package grains/files. A signed URL replaces the
// login of a download: see signed_urls.go.
//
// Revoke ends sockets and server-sent events with Unavailable. The client may connect again, unless the login or a rule now
// refuses it. Recheck covers watches.
//
// # Idempotency keys
//
//   - A key expires by the clocks of the silos, and is valid only for its principal. Callers without a principal share their
//     keys.
//   - A retry gets the first answer, even if that is a method's error. Rules are not asked again. Whitespace and the order of
//     fields make no difference to what counts as the same request.
//   - A request with a key continues after its caller has disconnected. A first request that did not run leaves its key free.
//   - Readonly methods ignore a key, and iterators that are not readonly refuse it.
//   - An answer of more than 64 KiB is not kept. A retry gets ReplyLost, or a plain error if the request had failed.
//   - An increment counts once for a Counter, a GCounter and a CounterStore. If the ledger has forgotten the outcome of the first
//     attempt, the outcome stays unknown, and nothing runs twice.
//
// Package idempotency has the mechanism.
//
// # Server-sent events
//
// The first error that an iterator yields ends it. An iterator resumes only at the same silo, because a method cannot run again
// from its middle. A problem before the first update is an ordinary answer with its status. But a resumed request gets a
// problem with "retry" as an event, so that an EventSource keeps trying.
//
// The silo sends a comment every 15 seconds. It closes a connection that has not read a message within 30 seconds, plus one
// second per 16 KiB.
//
// # Less common limits
//
//   - A watch of a variable keeps a copy of it, which counts as the principal's Memory. Watchers of a view share one copy of the
//     whole view, including the watchers of a page.
//   - Iterators that have ended and can still resume take up to 32 MiB, outside the quotas. Beyond that a resumed request gets
//     StreamLost.
//   - The arguments of up to 64 small calls at a time on a silo, of about 256 KiB each, do not count against Memory. Further
//     calls do count.
//   - A socket has up to 1,024 open requests. More is Overloaded.
//   - The key by which a view's rows are selected has up to 4 KiB. More is TooLarge.
//   - The application's HTTP server bounds connections, and the time of a header and a body. silo.Serve has defaults for that.
package api
