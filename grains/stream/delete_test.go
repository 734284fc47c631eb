//go:build inside

package stream

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestProgressLosesOnlyAKeyWhoseEventsAreDeleted(t *testing.T) {
	t.Parallel()

	_, both := progress{upTo: 9, evicted: map[string]span{"ada": {1, 5}, "bob": {2, 4}}}.encode()
	_, rest := progress{upTo: 9, evicted: map[string]span{"bob": {2, 4}}}.encode()
	note := wire.NewID("Report", fmt.Sprintf("OnSale/sales/%d/behind", Part("ada")))
	require.Equal(t, rest, WithoutDeleted(note, both, wire.NewID("sales", "ada"), 5))
	require.Equal(t, both, WithoutDeleted(note, both, wire.NewID("sales", "ada"), 4), "a later event waits")
	require.Equal(t, both, WithoutDeleted(note, both, wire.NewID("ales", "ada"), 5), "another stream")
}
