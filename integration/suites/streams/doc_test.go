// Package streams tests publishing and receiving: in memory, with a server of NATS beside the silos, with one inside of
// a silo, and with a client in another language.
package streams
