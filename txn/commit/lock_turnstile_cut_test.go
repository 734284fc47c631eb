package commit

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhomAReaderOfACutWaitsForAndWounds(t *testing.T) {
	t.Parallel()
	aged := func(age uint64, need Need) Holder {
		return Holder{Attempt: firstOf(age), Timestamp: Timestamp{Time: int64(age)}, Need: need}
	}
	writer := aged(5, NeedsLock)
	locked := func() *Turnstile {
		var s Turnstile
		s.Arrive(1, writer, 0)
		s.Lock(1, writer)
		return &s
	}
	_, out := locked().Arrive(2, aged(1, AwaitsTurn), 0)
	require.Empty(t, out, "nobody waits for it")
	_, out = locked().Arrive(2, aged(1, NeedsTurn), 0)
	require.Equal(t, []Signal{{Kind: Wound, Attempt: writer.Attempt}}, out, "the writer may wait for a turn that it has")

	s := locked()
	s.Leave(1)
	granted, out := s.Arrive(2, aged(1, NeedsTurn), 0)
	require.True(t, granted)
	require.Empty(t, out, "the writer keeps its lock")
	s.Leave(2)

	reader := aged(9, AwaitsTurn)
	s.Arrive(3, reader, 0)
	_, out = s.Arrive(4, aged(6, NeedsLock), 0)
	require.Empty(t, out, "it waits for the lock")
	require.Equal(t, []Signal{{Kind: Wound, Attempt: reader.Attempt}}, s.Release(writer.Attempt), "and now for the reader")
}
