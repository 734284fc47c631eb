package dataflow_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The time is real here: that of a bubble stands still while a goroutine waits for the lock of the slow operator.
func TestSlowOperatorDelaysNoOther(t *testing.T) {
	t.Parallel()

	entered, release := make(chan struct{}), make(chan struct{})
	wait := sync.OnceFunc(func() {
		close(entered)
		<-release
	})

	slow := flow.Filter("slow", flow.From(Words), func(string) bool {
		wait()
		return true
	})

	c := graintest.Start(t, 1, append(signKinds(), wire.NewNode(slow, textCodec, 1)))
	resume := sync.OnceFunc(func() { close(release) })
	defer resume()

	becomes(t, dataflow.On(c, slow).All)
	require.NoError(t, Words.On(c).Add(t.Context(), "a"))
	<-entered

	// A subscriber that hears nothing asks again after two seconds. That would not be enough for so many changes.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	words := []string{"a"}
	for _, err := range dataflow.On(c.Silo(0), Upper).Watch(ctx) {
		require.NoError(t, err)
		if len(words) == 100 {
			break
		}

		words = append(words, strings.Repeat("b", len(words)))
		require.NoError(t, Words.On(c).Add(ctx, words[len(words)-1]))
	}

	resume()
	becomes(t, dataflow.On(c, slow).All, words...)
}
