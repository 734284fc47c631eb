package commit

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

// No field leads from the core parts, which decide transactions, to devices, quotas, erasure, regions, or the whole ledger.
func TestTheRulesForBlocksKnowNoOtherPart(t *testing.T) {
	t.Parallel()

	reached := map[reflect.Type]bool{}
	var follow func(reflect.Type)
	follow = func(from reflect.Type) {
		if reached[from] {
			return
		}

		reached[from] = true
		switch from.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			follow(from.Elem())
		case reflect.Struct:
			for i := range from.NumField() {
				follow(from.Field(i).Type)
			}
		}
	}

	follow(reflect.TypeFor[decider]())
	require.True(t, reached[reflect.TypeFor[outbox]()])

	for _, part := range []any{
		&Ledger{}, &parts{}, &pushes{}, &devices{}, &groups{}, &usages{}, &taps{}, &eraser{}, &deletedVariables{}, &regions{}, &Region{},
	} {
		require.False(t, reached[reflect.TypeOf(part).Elem()], "%T", part)
	}
}
