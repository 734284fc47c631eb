package query_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/query"
)

func TestIntegersThatJavaScriptWouldRoundAreStrings(t *testing.T) {
	unsigned := query.FieldOf(func(n *uint64) *uint64 { return n })
	require.JSONEq(t, `{"where":{"field":"","in":[9007199254740991,"9007199254740992","18446744073709551615"]}}`,
		string(query.Where(unsigned.In(1<<53-1, 1<<53, math.MaxUint64))))
}
