package main

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file prints the arguments of a dead letter, for "dead-letters show". They are in the wire format of Protocol Buffers,
// and are shown without a schema: by field numbers, with guessed types.

// maxArgumentsLength is the maximum length of the printed arguments, in characters, and maxArgumentsDepth is the maximum nesting
// depth of messages.
const maxArgumentsLength, maxArgumentsDepth = 4000, 16

// argumentsText formats encoded arguments without their types, and without control characters.
func argumentsText(b []byte) string {
	text := fieldsText(b, maxArgumentsDepth)
	if runes := []rune(text); len(runes) > maxArgumentsLength {
		return string(runes[:maxArgumentsLength]) + " … (--json has all)"
	}
	return text
}

// fieldsText formats a message by the numbers of its fields. Bytes that are not a valid message are quoted instead.
func fieldsText(b []byte, depth int) string {
	var fields []string
	if depth == 0 || wire.EachField(b, func(f wire.Field) error {
		fields = append(fields, fmt.Sprintf("%d: %s", f.Number, valueText(f, depth)))
		return nil
	}) != nil {
		return strconv.Quote(string(b))
	}

	return "{" + strings.Join(fields, ", ") + "}"
}

// valueText formats a field by guessing its type. The encoding does not distinguish signed from unsigned integers, or a string
// from a message.
func valueText(f wire.Field, depth int) string {
	switch f.Type {
	case protowire.VarintType:
		n, _ := f.Uint()
		return fmt.Sprintf("%d (unsigned %d)", protowire.DecodeZigZag(n), n)
	case protowire.Fixed32Type:
		x, _ := f.Float32()
		return fmt.Sprint(x)
	case protowire.Fixed64Type:
		x, _ := f.Float64()
		return fmt.Sprint(x)
	}

	b, _ := f.Bytes()
	if text := string(b); printable(text) == text {
		return strconv.Quote(text)
	}

	return fieldsText(b, depth-1)
}
