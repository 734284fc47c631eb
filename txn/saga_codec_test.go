//go:build inside

package txn

import (
	"context"
	"encoding/hex"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// storedRun is a record with all fields, as ledgers have it. Later builds must read it.
const storedRun = "080212016e180320042805320663616c6c2062380142067374657020614a067374657020614a0663616c6c20625001580162010c6a060a017812010d6a030a01797208" +
	"0a060a0176120177780f8001108a01016592010208249a01020826a201020828aa0102082ab2" +
	"0102082cba0102082ec00130c80103d2010663616c6c2062da010177e201011cea010169f2010170"

func TestAStoredRunKeepsItsEncoding(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0).UTC() }
	r := sagaRecord{
		Phase: Compensating, Nonce: "n", Change: 3, Version: 4, Plan: 5, Step: "call b", Begun: true,
		Done: []string{"step a"}, Undo: []string{"step a", "call b"}, Firm: true, Past: true,
		Data: []byte{12}, Signals: map[string][]byte{"x": {13}, "y": nil}, Values: wire.ValuesOf(wire.WithValue(t.Context(), "v", "w")),
		Tries: 15, Spent: 16, Error: "e", Started: at(18), Ended: at(19), Due: at(20), Again: at(21), Until: at(22), Deadline: at(23), Keep: 24,
		Reason: cancelled, Failed: "call b", Why: "w", Cause: []byte{28}, ID: "i", Problem: "p",
	}

	b := appendSagaRecord(nil, r)
	require.Equal(t, storedRun, hex.EncodeToString(b))
	back, err := decodeSagaRecord(b)
	require.NoError(t, err)
	require.Equal(t, r, back)
	require.Empty(t, appendSagaRecord(nil, sagaRecord{}), "a forgotten run stores nothing")
}

type clerk struct{}

func (*clerk) file(context.Context, grains.Caller, *string) error { return nil }
func stamp[T any](context.Context, grains.Caller, *T) error       { return nil }
func weigh(context.Context, grains.Caller, *string) error         { return nil }

// Runs store the names of steps and their hash, and other systems store their keys.
func TestStepsKeepTheirNames(t *testing.T) {
	p, err := compileSaga(Saga("s", Step(weigh, nil), Call(new(clerk).file, nil), Step(stamp[string], nil)).sagaDeclaration,
		dataCodecOf(wire.StringCodec[string]()), nil, nil)
	require.NoError(t, err)

	for i, label := range []string{"step weigh", "call file", "step stamp"} {
		require.Equal(t, label, p.current.steps[i].label)
	}

	require.EqualValues(t, uint64(0xada8489feb2692d0), p.current.hash)
	require.Equal(t, "k", grains.CallKey(withCallKey(t.Context(), nil, "k")))
}

func TestAStoredRunThatIsPastItsPivotHasReachedIt(t *testing.T) {
	r := sagaRecord{Phase: Running, Past: true}
	require.True(t, r.status().ReachedPivot)
}

// Checkpoints have these marks. If they change, raise the version of the ledgers' lister.
func TestTheListOfARun(t *testing.T) {
	r := sagaRecord{
		Phase:   Running,
		Version: 2,
		Plan:    3,
		Step:    "call a",
		Begun:   true,
		Undo:    []string{"b"},
		Tries:   9,
		Data:    []byte("secret"),
		Started: time.Unix(1, 0),
	}

	list, order, brief := ListOfRun(appendSagaRecord(nil, r))
	require.Equal(t, "\x08\x01\x20\x02\x28\x03\x32\x06call a\x38\x01\x4a\x01b\x78\x05", list)
	require.EqualValues(t, 1e6, order)
	require.NotContains(t, brief, "secret")

	list, _, _ = ListOfRun(nil)
	require.Empty(t, list)
}
