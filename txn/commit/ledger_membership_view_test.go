package commit

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMarksOnlyRise(t *testing.T) {
	t.Parallel()
	r := newRig(Config{})
	require.Zero(t, r.MarkedView())

	require.Equal(t, Done, r.one(MarkView{Number: 7}).Code)
	require.Equal(t, Done, r.one(MarkView{Number: 5}).Code)
	require.EqualValues(t, 7, r.MarkedView())
}

func TestAMarkRequiresItsFormat(t *testing.T) {
	t.Parallel()
	entry := EncodeEntry(MarkView{Number: 7})
	require.Equal(t, MarkFormat, Form(entry))

	entry[0] = MarkFormat - 1
	_, err := DecodeEntry(entry)
	require.ErrorContains(t, err, "unknown command 22")
}

func TestAMarkIsInSnapshotsAndNotInBackups(t *testing.T) {
	t.Parallel()
	r := newRig(Config{})
	r.do(MarkView{Number: 7})

	replica := newRig(Config{})
	require.NoError(t, replica.Restore(bytes.NewReader(snapshotBytes(t, r.Ledger))))
	require.EqualValues(t, 7, replica.MarkedView())

	backup := r.Snapshot()
	defer backup.Release()
	backup.Detach()

	var written bytes.Buffer
	require.NoError(t, backup.Write(&written))
	require.NoError(t, replica.Restore(&written))
	require.Zero(t, replica.MarkedView())
}
