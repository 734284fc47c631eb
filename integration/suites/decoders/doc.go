// Package decoders fuzzes the decoders that a session, a client or a peer reaches. Those of CRDTs and of frames have their targets in
// the packages crdt and cluster/session.
package decoders
