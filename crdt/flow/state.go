package flow

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// On the wire the state of an operator is in canonical form: version is 1, fields in this order and all present.
// The batches hold the inputs, by port, of an operator that keeps its inputs, and the view of one that does not (map, flat-map, filter,
// union, sources).
//
//pb:message State - 1=version,type=uint32 2=fingerprint,type=fixed64 3=batch,type=[]Batch
const stateVersion = 1

// StateError says why bytes are not a state of an operator or a network that can be restored here.
type StateError struct {
	Node   string // whose state it was to be, empty when it is a network's
	Offset int    // in bytes from the start of the state
	Reason string // what was found
	Err    error  // from a batch, or nil
}

func (e *StateError) Error() string {
	of := "a network"
	if e.Node != "" {
		of = fmt.Sprintf("node %q", e.Node)
	}

	text := fmt.Sprintf("flow: this is no state of %s at byte %d: %s", of, e.Offset, e.Reason)
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}

	return text
}

func (e *StateError) Unwrap() error { return e.Err }

// AppendState appends the state of o to b: everything that o needs to continue as if nothing had happened, except the
// work counters. Equal states give equal bytes. It costs O(n log n) in what o holds. The error is ErrBroken, wrapped.
func (o *Operator) AppendState(b []byte) ([]byte, error) {
	batches, err := o.e.state()
	if err != nil {
		return b, fmt.Errorf("flow: node %q: %w", o.node.Name, err)
	}

	b = protowire.AppendTag(b, 1, protowire.VarintType)
	b = protowire.AppendVarint(b, stateVersion)
	b = protowire.AppendTag(b, 2, protowire.Fixed64Type)
	b = protowire.AppendFixed64(b, o.node.Fingerprint)
	for _, batch := range batches {
		b = protowire.AppendTag(b, 3, protowire.BytesType)
		b = protowire.AppendBytes(b, batch)
	}

	return b, nil
}

// Restore replaces what o holds by a state that AppendState made. It also repairs a broken operator. It costs
// O(state), in the operator's own terms.
//
// A state is valid only for the functions that led to it, all the way from the sources, and only if they are deterministic.
// Restore refuses a state that is malformed, or that other code made, with a *StateError; nothing has changed then.
func (o *Operator) Restore(state []byte) error {
	r := reader{b: state}
	if v := r.varint(1); v != stateVersion {
		r.fail(fmt.Sprintf("its version is %d, not %d", v, stateVersion))
	}
	if f := r.number(2, protowire.Fixed64Type); f != o.node.Fingerprint {
		r.fail(fmt.Sprintf("it was made by other code: its fingerprint is %#x, this node's is %#x", f, o.node.Fingerprint))
	}

	var batches [][]byte
	for r.more() {
		batches = append(batches, r.bytes(3))
	}

	if r.fault != "" {
		return r.stateError(o.node.Name)
	}
	if err := o.e.restore(batches); err != nil {
		return &StateError{Node: o.node.Name, Reason: "it cannot be restored", Err: err}
	}

	return nil
}

// reader reads fields in their order and canonical form, up to the first that is wrong. It reads states, batches and pairs.
type reader struct {
	b     []byte
	at    int
	fault string // what is wrong at b[at]
	cause error  // of a fault, if the bytes end too early
}

func (r *reader) fail(reason string) {
	if r.fault == "" {
		r.fault = reason
	}
}

// stateError returns the fault as one of a node's state, or of a network's.
func (r *reader) stateError(node string) error {
	return &StateError{Node: node, Offset: r.at, Reason: r.fault}
}

func (r *reader) more() bool { return r.fault == "" && r.at < len(r.b) }

// number consumes the tag of one of the first 15 fields, and the number or the length behind it.
func (r *reader) number(n protowire.Number, t protowire.Type) uint64 {
	if !r.more() || r.b[r.at] != byte(protowire.EncodeTag(n, t)) {
		r.fail(fmt.Sprintf("field %d is missing", n))
		return 0
	}

	r.at++
	v, size := protowire.ConsumeVarint(r.b[r.at:])
	whole := size == protowire.SizeVarint(v)
	switch t {
	case protowire.Fixed64Type:
		v, size = protowire.ConsumeFixed64(r.b[r.at:])
		whole = size > 0
	case protowire.BytesType:
		whole = whole && v <= uint64(len(r.b)-r.at-size)
	}

	if !whole {
		r.cause = protowire.ParseError(protowire.ConsumeFieldValue(n, t, r.b[r.at:]))
		r.fail(fmt.Sprintf("field %d is cut off or not in its shortest form", n))
		return 0
	}

	r.at += size
	return v
}

func (r *reader) varint(n protowire.Number) uint64 { return r.number(n, protowire.VarintType) }

// bytes returns a field's content, which aliases what is read.
func (r *reader) bytes(n protowire.Number) []byte {
	size := int(r.number(n, protowire.BytesType))
	r.at += size
	return r.b[r.at-size : r.at]
}
