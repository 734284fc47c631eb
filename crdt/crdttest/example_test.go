package crdttest

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
)

// A test of the laws, here of a counter. Put your own type and its mutators in the counter's place.
func ExampleLaws() {
	test := func(t *testing.T) {
		Laws(t, Subject[*crdt.Counter]{
			New: crdt.NewCounter,
			Begin: func() func(*rapid.T, int, *crdt.Counter) *crdt.Counter {
				return func(t *rapid.T, replica int, c *crdt.Counter) *crdt.Counter {
					return c.Add(crdt.Actor(replica+1), rapid.Int64Range(-5, 5).Draw(t, "amount"))
				}
			},
			Append: func(b []byte, c *crdt.Counter) []byte { return c.Append(b) },
			Decode: crdt.DecodeCounter,
		})
	}

	_ = test // in your package, this is func TestLaws(t *testing.T)
}
