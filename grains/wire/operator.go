package wire

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// OperatorError is the error of reading a view whose operator has stopped because one of its functions panicked, or whose inputs
// come from such an operator.
type OperatorError struct {
	Operator string // the name of the operator whose function panicked
	Place    string // file:line of its declaration
	Element  string // the element at which it panicked, as text; "" if no single one can be named
	Panic    string // the panic value
}

// Error describes the panic and how to recover from it.
func (e *OperatorError) Error() string {
	element, badInput := "", "what it panics at"
	if e.Element != "" {
		element = " at the element " + e.Element
		badInput = "that element"
	}

	return fmt.Sprintf("a function of operator %q (%s) panicked%s: %s. The view is complete again when %s is removed or changed, or the function is fixed",
		e.Operator, e.Place, element, e.Panic, badInput)
}

// Append appends e as a message, in field n.
func (e *OperatorError) Append(b []byte, n protowire.Number) []byte {
	if e == nil {
		return b
	}
	return AppendElement(b, n, e, putOperatorError)
}

// DecodeOperatorError reads what Append has written.
func DecodeOperatorError(f Field) (*OperatorError, error) {
	return DecodeMessage(f, decodeOperatorError)
}
