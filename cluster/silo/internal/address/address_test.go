package address

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddressesAreWrittenInOneWay(t *testing.T) {
	t.Parallel()

	for given, want := range map[string]string{
		"LocalHost:7946":            "localhost:7946",
		"silo-1.example.:07946":     "silo-1.example:7946",
		"[0:0:0:0:0:0:0:1]:7946":    "[::1]:7946",
		"[::ffff:10.0.0.1]:7946":    "10.0.0.1:7946",
		"[FE80::1%eth0]:7946":       "[fe80::1%eth0]:7946",
		"10.0.0.1:7946":             "10.0.0.1:7946",
		"no port":                   "no port",
		"silo-1.example:martinelli": "silo-1.example:martinelli",
	} {
		require.Equal(t, want, Canonical(given))
	}

	as, other := Spelled("127.0.0.1:7946", []string{"127.0.0.2:7946", "localhost:7947", "localhost:7946"})
	require.Equal(t, "localhost:7946", as)
	require.Empty(t, other)

	as, _ = Spelled("127.0.0.1:7946", []string{"127.0.0.2:7946", "127.0.0.1:7947"})
	require.Equal(t, "127.0.0.1:7946", as)
}

// A name that has addresses of both families does not make six silos of three.
func TestOneFamilyOfAddresses(t *testing.T) {
	t.Parallel()
	both := []string{"10.0.0.1:1", "[fd00::1]:1", "10.0.0.2:1", "[fd00::2]:1", "silo-3:1"}
	require.Equal(t, []string{"10.0.0.1:1", "10.0.0.2:1", "silo-3:1"}, Family("10.0.0.2:1", both))
	require.Equal(t, []string{"[fd00::1]:1", "[fd00::2]:1", "silo-3:1"}, Family("[fd00::1]:1", both))
	require.Equal(t, both, Family("silo-3:1", both))
}
