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

// argumentsShown bounds the text of arguments, in characters, and argumentsDepth the messages inside each other.
const argumentsShown, argumentsDepth = 4000, 16

// argumentsText shows encoded arguments without their types, and without control characters.
func argumentsText(b []byte) string {
	text := fieldsText(b, argumentsDepth)
	if runes := []rune(text); len(runes) > argumentsShown {
		return string(runes[:argumentsShown]) + " … (--json has all)"
	}
	return text
}

// fieldsText shows a message by the numbers of its fields. It quotes what is no message.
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

// valueText guesses the type of a field. The encoding tells neither signed from unsigned, nor a text from a message.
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
