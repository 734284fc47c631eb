// Package session carries requests, answers and notifications both ways over one message connection. Clients without a
// listening port and edge nodes speak it with a silo, and edge nodes with each other. It builds for the browser.
// It is an engine, and not for applications: see docs/stability.md.
//
// The side that has dialled calls [Greet]. The other calls [AwaitHello], then [Admit] or [Refuse]. Then each side makes
// a [Session] with [New], registers its handlers and starts it. Nothing of a session is resumed by the next one.
//
// Every message has a [Class]. Messages of one class arrive in the order in which they were queued. Large messages go in
// chunks, so a message of a higher class overtakes them. The classes are control, calls, changes and bulk. A frame has at
// most 16 KiB. A state or a list of keys is one message, of at most 256 MiB.
//
// An idle session has one goroutine and one timer, and keeps no buffer.
package session
