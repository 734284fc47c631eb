// Package session, which is internal, carries requests, answers and notifications both ways over one message connection. Clients
// without a listening port and edge nodes use this protocol with a silo, and edge nodes with each other. It builds for the
// browser. It is an engine, and not for applications: see docs/stability.md.
//
// The side that has dialled calls [Greet]. The other calls [AwaitHello], then [Admit] or [Refuse]. Then each side creates a
// [Session] with [New], registers its handlers and starts it. A new session resumes nothing from the previous one.
//
// Every message has a [Class]. Messages of one class arrive in the order in which they were queued. Large messages go in
// chunks, so a message of a higher class overtakes them. The classes are control, calls, changes and bulk. A frame has at
// most 16 KiB. A state or a list of keys is one message, of at most 256 MiB.
//
// An idle session has one goroutine and one timer, and keeps no buffer. The goroutine is the reader (receive.go), and the timer
// the heartbeat (heartbeat.go). The writer (send.go) runs only while something is queued. Package remote implements the client's
// side of the services, and package gateway the silo's.
//
// # Terms
//
//   - A frame is one message of the underlying connection. It consists of chunks, each of which is a part of one message of the
//     session.
//   - A [Service] names the handler of a request or a notification. A notification has no answer.
//   - The handshake is one frame in each direction: a [Hello], and then a [Welcome] or a [Refused].
//   - The cause of a session is the error with which it has ended: context.Cause of [Session.Context].
//   - The error of a request shows whether its handler has run: wire.ErrNotExecuted means that it has not, and wire.ErrUnknown that
//     it may have.
//   - A refusal is the answer to a request whose handler was not started. A [Refused] refuses a whole session. Neither is the
//     glossary's refusal of a device's change.
//   - Each session limits the memory of its answers (reserve.go). A [Budget] is memory that several sessions share. A [Meter]
//     throttles the other side, or refuses its requests. At a silo, both enforce the quotas of the principal.
//
// # A request
//
// Session.mu guards all of this state.
//
//  1. The sender numbers the request, and keeps it in Session.waiting until the answer comes or its caller gives up.
//  2. The receiver's reader refuses it, or admits it (receive.go). An admitted request is in Session.serving. Its bytes count in
//     Session.servingBytes, and it takes these bytes and 4 KiB from the Budget.
//  3. When the handler returns, the answer takes the request's place in servingBytes and in the Budget (queueAnswer).
//  4. When the writer has taken the answer's last chunk, serving, servingBytes and the Budget are freed (pop).
//
// So a side that sends requests and reads no answers runs into the limits, and cannot fill the other side's memory.
package session
