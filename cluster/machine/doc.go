// Package machine defines the preferred form for a cluster's protocols: state machines that do no I/O. Not every protocol has
// this form. Some are state machines with their own methods, and others are ordinary concurrent code. docs/internals.md lists
// which protocol has which form.
//
// A protocol in this form is a plain struct with one method, Step. It takes the time and one input (a message that arrived, a
// timer, a request of its own silo, the completion of a write) and appends the resulting effects (messages to send, records to
// log, answers to give). It reads no clock, starts no goroutine, opens nothing and blocks on nothing: everything that it knows
// arrives through Step, so the same inputs in the same order give the same effects. That is what lets a host drive it over real
// sockets and disks, and package sim drive ten thousand of them in one process from a seed.
//
// # Writing a machine
//
// Inputs and effects are sum types that the protocol defines: an interface with an unexported method and one struct for each
// case. Time is a reading of a monotonic clock from an origin that the host chooses; only differences have a meaning. Randomness
// is a *rand.Rand (math/rand/v2) that the constructor takes. An iteration over a Go map must not decide the order of effects.
//
// # Driving a machine
//
// A host owns the machine from one goroutine, or under one lock, and calls Step for each input. Effects
// are carried out in the order in which they were appended, and after Step returned:
//
//	var effects []replica.Effect
//	for in := range inbox {
//		effects = m.Step(clock(), in, effects[:0])
//		for _, e := range effects {
//			switch e := e.(type) {
//			case replica.Send: // hand to the transport; it may be lost
//			case replica.Log: // write it; when it is durable, put replica.Logged{e.Ticket} into inbox
//			}
//		}
//	}
//
// A machine that needs to know when a write is durable emits an effect with a correlation id (Ticket above), and waits for the
// input that carries that id back; meanwhile it accepts other inputs. Nothing that depends on the write may leave the machine
// before that. Messages may be lost, duplicated, reordered and delayed without bound, unless the protocol states what it needs
// from its transport.
//
// Whatever an input refers to (byte slices, pointers) is owned by the machine from then on, and whatever an effect
// refers to is owned by the host. The previous owner must not modify it afterwards.
package machine
