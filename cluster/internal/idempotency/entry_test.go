package idempotency

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestNamesAreTheSameInAllBuilds(t *testing.T) {
	t.Parallel()
	require.Equal(t, "836a0895edbe28701f3a2940b2b9ac85", fmt.Sprintf("%x", hash("alice", "key")))
	require.NotEqual(t, hash("alice", "key"), hash("alicek", "ey"))
}

func TestALostAnswerStillSaysWhetherItHasFailed(t *testing.T) {
	t.Parallel()

	done := Answer{Body: []byte("7")}
	failed := Answer{true, wire.AppendError(nil, ErrReused, nil)}
	for range 2 { // it is too large, and then erased
		done = Answer{true, done.replacementError("it is gone")}
		failed = Answer{true, failed.replacementError("it is gone")}
		require.ErrorIs(t, wire.DecodeError(done.Body, nil), wire.ErrReplyLost)
		require.NotErrorIs(t, wire.DecodeError(failed.Body, nil), wire.ErrReplyLost)
	}
}

func TestAnswersAreBounded(t *testing.T) {
	t.Parallel()

	var b bucket
	keeps := func(owner string, size int) bool {
		b.entries = append(b.entries, entry{owner: []byte(owner)})
		e := &b.entries[len(b.entries)-1]
		Answer{Body: make([]byte, size)}.store(&b, e)
		require.True(t, e.answered, "a repetition would run again")

		if e.failed {
			require.ErrorIs(t, wire.DecodeError(e.body, nil), wire.ErrReplyLost)
		}

		return !e.failed
	}
	require.False(t, keeps("alice", maxAnswerBytes+1))

	for range 3 {
		require.True(t, keeps("alice", maxAnswerBytes))
	}

	require.False(t, keeps("alice", maxAnswerBytes), "one owner takes more than half of a record")
	require.True(t, keeps("bob", maxAnswerBytes))
}
