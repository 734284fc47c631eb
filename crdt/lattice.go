package crdt

// Lattice is the interface of all types of this package: states with an order, in which any two have a least upper bound. L is
// the pointer type itself. nil is the empty state (bottom), and methods return it for a delta that changes nothing. A nil L can
// be read and cloned like an empty state. Only Join and mutators need a state that is not nil.
//
// A composed type (Pair, LexPair, GMap, or a struct with a Layout) holds its parts as lattices, and nil for an empty
// part. It joins, compares and repairs them by these methods alone. For other tasks, a part needs more:
//
//	a Codec[L]         to be encoded. CodecOf makes one for a type whose Append and decoder take no codec. For other
//	                   types, use SetCodec and the like. The encoding leaves out an empty part, and a decoded state
//	                   gets its empty part from the Codec.
//	Effect             to be changed by a draft, as variables of a cluster and transactions do: see [Operation].
//	                   Without it, they refuse the part with *NoEffect. It may return the receiver if deltas need no
//	                   replica id.
//	Observe            if a draft of it needs the replica's state or clock: see [Observer].
//	MarshalJSON        to have a JSON form other than its String.
//
// All types of this package provide those that they need.
//
// A type T of your own can be a variable of a cluster (variable.Of). It needs these methods on *T, a method Append(b []byte)
// []byte, and a function DecodeT(b []byte) (*T, error) beside it. Its changes are its own methods, which return deltas. Without
// Effect it cannot be part of another lattice, and a transaction refuses it with a *variable.NotInBlock. With a method Len() int,
// Family.Keys lists only the keys whose variable has visible content. Test the type with Laws and Drafts of package crdttest.
type Lattice[L any] interface {
	// Join makes the receiver the least upper bound of itself and delta. It returns the novelty: the smallest delta that would
	// have done the same, or nil if delta held nothing new. Forward only the novelty. Join does not change delta.
	Join(delta L) (novelty L)
	// LessOrEqual reports whether joining the receiver into other would change nothing.
	LessOrEqual(other L) bool
	// Equal reports whether both are the same state.
	Equal(other L) bool
	// Clone returns a copy; changing one does not change the other.
	Clone() L
	// IsEmpty reports whether this is the empty state, as nil is.
	IsEmpty() bool
	// Size is the number of elements, rows or entries in the state. For a delta, this is what it costs to send,
	// besides the causal context.
	Size() int
	// Hash is equal for equal states. It finds replicas that differ, but proves nothing against an adversary:
	// unequal states can collide by chance, or because somebody chose the dots.
	Hash() uint64
	// Digest identifies this state. For a large state, it is usually far shorter than the encoding.
	Digest() []byte
	// Since returns the delta that a replica with the given digest lacks, or nil if it lacks nothing. An invalid digest returns
	// an error, and never causes a panic.
	Since(digest []byte) (L, error)
	// Parts returns the join-irreducible parts: the state is their join, and none of them is the join of lesser
	// states. It is for tests, and for dividing your own deltas.
	Parts() []L
	// String prints the state for logs.
	String() string
}
