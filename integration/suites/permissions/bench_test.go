package permissions

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/stream"
)

// BenchmarkCalls makes one call after the other through a session in memory, where a rule's share of the cost is the largest.
func BenchmarkCalls(b *testing.B) {
	for _, one := range []struct {
		name  string
		rules []rules.Rule
	}{
		{"no rules", nil},
		{"owner", []rules.Rule{rules.Call(GetDesk, Desk.Note, rules.Owner)}},
		{"member and arguments", []rules.Rule{rules.CallWith(GetDesk, Desk.Note, member, short)}},
	} {
		b.Run(one.name, func(b *testing.B) {
			c := graintest.StartWith(b, graintest.Config{Grains: kinds(), Streams: stream.NewMemory(), Rules: one.rules})
			require.NoError(b, Members.At(c.Silo(0), "ann").Add(b.Context(), "ann"))
			desk := GetDesk(dial(b, c, 0, "ann"), "ann")
			b.ReportAllocs()

			for b.Loop() {
				if err := desk.Note(b.Context(), "a"); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
