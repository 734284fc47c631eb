package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// An observer may be another principal's, and its notifications may come from a client.
func TestObserversLearnNoOrigin(t *testing.T) {
	t.Parallel()
	values := ValuesOf(WithValue(t.Context(), "language", "nl"))
	told, err := DecodeTold(Told{Method: 1, Values: values.From(Origin{Principal: "ann", Client: true})}.Append(nil))
	require.NoError(t, err)
	require.Equal(t, values, told.Values)
}

// What a session has written concerns the hooks of its own call, and no call that a grain makes onward.
func TestAnOriginTravelsWithValues(t *testing.T) {
	t.Parallel()

	origin := Origin{Principal: "ann", Client: true, Session: true, Direct: true}
	written := WrittenOf(NewID("members", "b"))
	var none, came *Values
	require.NoError(t, EachField(none.FromSession(origin, written).Append(nil, 1), func(f Field) (err error) {
		came, err = DecodeValues(f)
		return err
	}))

	require.Equal(t, []any{origin, written}, []any{came.Origin(), came.Written()})
	origin.Direct = false
	require.Equal(t, none.From(origin), came.Onward())
	require.Nil(t, came.From(Origin{}))
}
