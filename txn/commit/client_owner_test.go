package commit

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// Whose a number is survives snapshots. Builds that know no owners are given neither such an entry nor such a snapshot.
func TestOwnersAreKept(t *testing.T) {
	t.Parallel()

	r, to := newRig(Config{}), newRig(Config{})
	r.do(Register{})
	require.Equal(t, snapshotMagic, string(snapshotBytes(t, r.Ledger)[:len(snapshotMagic)]))
	require.EqualValues(t, formatV1, EncodeEntry(Register{})[0])
	require.EqualValues(t, formatV3, EncodeEntry(Register{}, Register{Owner: Silos})[0])

	alice := OwnerOf("alice")
	require.NotEqual(t, alice, OwnerOf("bob"))
	require.NotEqual(t, Silos, OwnerOf(""))

	r.do(Register{Owner: alice}, Register{Owner: Silos})
	b := snapshotBytes(t, r.Ledger)
	require.Equal(t, snapshotMagicOwners, string(b[:len(snapshotMagic)]))
	require.NoError(t, to.Restore(bytes.NewReader(b)))
	require.Equal(t, b, snapshotBytes(t, to.Ledger))

	for client, owner := range []Owner{{}, {}, alice, Silos} {
		got, next := to.Owner(uint64(client))
		require.Equal(t, owner, got)
		require.EqualValues(t, 4, next)
	}

	_, err := DecodeEntry([]byte{formatV3, 0x0a, 3, 0x0a, 1, 'x'})
	require.ErrorIs(t, err, errMalformed, "an owner of one byte")
}
