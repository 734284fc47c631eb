package world

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// orderedHistory returns the workload after these calls of the grain "a".
func orderedHistory(calls ...*orderedCall) *orderedCalls {
	l := &orderedCalls{calls: map[int64]*orderedCall{}, byKey: map[string][]*orderedCall{"a": calls}}
	for _, call := range calls {
		l.calls[call.id] = call
	}

	return l
}

func TestOrderedCallMustNotBeOvertaken(t *testing.T) {
	first := &orderedCall{operation: ended(1, 2, succeeded), starts: []int64{10}}
	second := &orderedCall{operation: ended(3, 5, succeeded), starts: []int64{11}}
	concurrent := &orderedCall{operation: ended(4, 6, succeeded), starts: []int64{12}}
	l := orderedHistory(first, second, concurrent)

	require.NoError(t, l.checkOrder("a", []int64{1, 3, 4}))
	require.NoError(t, l.checkOrder("a", []int64{1, 4, 3}))
	require.ErrorContains(t, l.checkOrder("a", []int64{3, 1, 4}), "has overtaken")

	ask := &orderedCall{operation: ended(7, 20, succeeded), isOrdinary: true, starts: []int64{13}}
	require.NoError(t, orderedHistory(first, ask).checkOrder("a", []int64{1}))

	ask.starts = []int64{9}
	require.ErrorContains(t, orderedHistory(first, ask).checkOrder("a", []int64{1}), "has overtaken")
}

func TestOrderedCallMustRunOnceUnlessItWasRefused(t *testing.T) {
	for name, call := range map[string]*orderedCall{
		"twice":   {operation: ended(1, 2, unknown), starts: []int64{3, 4}},
		"refused": {operation: ended(1, 2, failed), starts: []int64{3}},
		"lost":    {operation: ended(1, 2, succeeded)},
	} {
		_, err := orderedHistory(call).checkStarts("a", false)
		require.Error(t, err, name)
	}

	lost, err := orderedHistory(&orderedCall{operation: ended(1, 2, succeeded)}).checkStarts("a", true)
	require.NoError(t, err)
	require.Equal(t, 1, lost)
}
