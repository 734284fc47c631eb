// Package session, which is internal, carries requests, answers and notifications both ways over one message
// connection. Clients without a listening port and edge nodes speak it with a silo, and edge nodes with each other. It
// builds for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// The side that has dialled calls [Greet]. The other calls [AwaitHello], then [Admit] or [Refuse]. Then each side makes
// a [Session] with [New], registers its handlers and starts it. Nothing of a session is resumed by the next one.
//
// Every message has a [Class]. Messages of one class arrive in the order in which they were queued. Large messages go in
// chunks, so a message of a higher class overtakes them. The classes are control, calls, changes and bulk. A frame has at
// most 16 KiB. A state or a list of keys is one message, of at most 256 MiB.
//
// An idle session has one goroutine and one timer, and keeps no buffer. The goroutine is the reader (receive.go), and the timer
// the heartbeat (heartbeat.go). The writer (send.go) runs only while something is queued. Package remote has the client's side
// of the services, and package gateway the silo's.
//
// # Terms
//
//   - A frame is one message of the connection. It has chunks, each of which is a part of one message of the session.
//   - A [Service] names the handler of a request or a notification. A notification has no answer.
//   - A request's fate says whether its handler has run: wire.ErrNotExecuted says that it has not, and wire.ErrUnknown that
//     it may have.
//   - A refusal is the answer to a request whose handler was not started. A [Refused] refuses a whole session.
//   - Room is the memory that one session allows for answers (reserve.go). A [Budget] is memory that several sessions share.
//     A [Meter] slows the other side down, or refuses its requests. At a silo, both are the quotas of the principal.
//
// # A request
//
// Session.mu guards all of this state.
//
//  1. The sender numbers the request, and keeps it in Session.waiting until the answer comes or its caller gives up.
//  2. The receiver's reader refuses it, or admits it (receive.go). An admitted request is in Session.serving. Its bytes count in
//     Session.held, and it takes these bytes and 4 KiB of the Budget.
//  3. When the handler returns, the answer takes the request's place in held and in the Budget (queueAnswer).
//  4. When the writer has taken the answer's last chunk, serving, held and the Budget are freed (pop).
//
// So a side that sends requests and reads no answers runs into the limits, and cannot fill the other side's memory.
package session
