package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestTheNameOfAReceiptHasItsVariable(t *testing.T) {
	t.Parallel()
	texts := []string{"", "a", "\x00", "\x01", "\xff", "\x00\x01", "\x00\xff", "\x00\x00\xff\x01"}
	for _, kind := range texts {
		for _, key := range texts {
			v := wire.NewID(kind, key)
			require.Equal(t, v, parseReceiptVariable(receiptKey{Sequence: Sequence{1, v}}.name()))
		}
	}
}
