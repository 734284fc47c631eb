package flow

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// On the wire, the state of an operator is in canonical form: version is 1, and all fields are present and in this order. For an
// operator that keeps its inputs, the batches hold the inputs, by port. For the other operators (map, flat-map, filter, union,
// sources), they hold the view.
//
//pb:message State - 1=version,type=uint32 2=fingerprint,type=fixed64 3=batch,type=[]Batch
const stateVersion = 1

// StateError reports why bytes cannot be restored as the state of an operator or a network.
type StateError struct {
	Node   string // the node whose state was being restored, or empty for the state of a network
	Offset int    // in bytes from the start of the state
	Reason string // what was found
	Err    error  // from a batch, or nil
}

func (e *StateError) Error() string {
	subject := "a network"
	if e.Node != "" {
		subject = fmt.Sprintf("node %q", e.Node)
	}

	text := fmt.Sprintf("flow: invalid state of %s at byte %d: %s", subject, e.Offset, e.Reason)
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}

	return text
}

func (e *StateError) Unwrap() error { return e.Err }

// AppendState appends the state of o to b: everything that o needs to continue as if nothing had happened, except the
// work counters. Equal states give equal bytes. It costs O(n log n) in what o holds. The error is ErrBroken, wrapped.
func (o *Operator) AppendState(b []byte) ([]byte, error) {
	batches, err := o.engine.state()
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

// Restore replaces what o holds by a state that AppendState produced. It also repairs a broken operator. It costs as much as
// applying each element of the state to the operator.
//
// A state is valid only for the functions that led to it, all the way from the sources, and only if they are deterministic.
// Restore refuses a state that is malformed, or that a different version of the code produced, with a *StateError; nothing has
// changed then.
func (o *Operator) Restore(state []byte) error {
	r := reader{b: state}
	if v := r.varint(1); v != stateVersion {
		r.fail(fmt.Sprintf("its version is %d, not %d", v, stateVersion))
	}
	if f := r.number(2, protowire.Fixed64Type); f != o.node.Fingerprint {
		r.fail(fmt.Sprintf("it was written by a different version of the code: its fingerprint is %#x, this node's is %#x", f, o.node.Fingerprint))
	}

	var batches [][]byte
	for r.more() {
		batches = append(batches, r.bytes(3))
	}

	if r.problem != "" {
		return r.stateError(o.node.Name)
	}
	if err := o.engine.restore(batches); err != nil {
		return &StateError{Node: o.node.Name, Reason: "it cannot be restored", Err: err}
	}

	return nil
}

// reader reads fields in their expected order and canonical form, and stops at the first invalid field. It reads states, batches
// and pairs.
type reader struct {
	b       []byte
	offset  int
	problem string // what is wrong at b[offset]
	cause   error  // the underlying error, if the bytes end too early
}

func (r *reader) fail(reason string) {
	if r.problem == "" {
		r.problem = reason
	}
}

// stateError returns the problem as a *StateError for the given node, or for a network if node is empty.
func (r *reader) stateError(node string) error {
	return &StateError{Node: node, Offset: r.offset, Reason: r.problem}
}

func (r *reader) more() bool { return r.problem == "" && r.offset < len(r.b) }

// number consumes the tag of field n, which must be at most 15, and returns the number or the length that follows it.
func (r *reader) number(n protowire.Number, t protowire.Type) uint64 {
	if !r.more() || r.b[r.offset] != byte(protowire.EncodeTag(n, t)) {
		r.fail(fmt.Sprintf("field %d is missing", n))
		return 0
	}

	r.offset++
	v, size := protowire.ConsumeVarint(r.b[r.offset:])
	valid := size == protowire.SizeVarint(v)
	switch t {
	case protowire.Fixed64Type:
		v, size = protowire.ConsumeFixed64(r.b[r.offset:])
		valid = size > 0
	case protowire.BytesType:
		valid = valid && v <= uint64(len(r.b)-r.offset-size)
	}

	if !valid {
		r.cause = protowire.ParseError(protowire.ConsumeFieldValue(n, t, r.b[r.offset:]))
		r.fail(fmt.Sprintf("field %d is cut off or not in its shortest form", n))
		return 0
	}

	r.offset += size
	return v
}

func (r *reader) varint(n protowire.Number) uint64 { return r.number(n, protowire.VarintType) }

// bytes returns the content of a field, which aliases the input.
func (r *reader) bytes(n protowire.Number) []byte {
	size := int(r.number(n, protowire.BytesType))
	r.offset += size
	return r.b[r.offset-size : r.offset]
}
