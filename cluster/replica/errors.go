package replica

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// TooLargeError reports that a variable cannot be compared with a neighbour's because its digest is larger than a message may be,
// or that a neighbour whose build cannot transfer variables in chunks cannot send what this node lacks. The two differ until the
// variable shrinks, or Config.MaxDelta and the transport's limit are raised.
type TooLargeError struct {
	Key   wire.ID
	Peer  machine.NodeID
	Size  int // bytes
	Limit int // bytes
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("replica: %v for %v needs %d bytes in one message, the limit is %d: raise MaxDelta, or split the variable",
		e.Key, e.Peer, e.Size, e.Limit)
}

// MessageError reports that a message does not decode or contradicts itself. It was ignored.
type MessageError struct {
	From machine.NodeID
	Why  string
}

func (e *MessageError) Error() string {
	return fmt.Sprintf("replica: message from %v ignored: %s", e.From, e.Why)
}

// ObjectError wraps an error that an Object or Config.Open has returned.
type ObjectError struct {
	Key  wire.ID
	Peer machine.NodeID
	Op   string // "open", "join", "since"
	Err  error
}

func (e *ObjectError) Error() string {
	return fmt.Sprintf("replica: %s %v with data from %v: %v", e.Op, e.Key, e.Peer, e.Err)
}

func (e *ObjectError) Unwrap() error { return e.Err }
