package bootstrap

import (
	"context"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
)

// dual resolves a name to an address of each family for every silo.
type dual struct{ discovery.Resolver }

func (dual) LookupNetIP(context.Context, string, string) (all []netip.Addr, err error) {
	for _, ip := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "fd00::1", "fd00::2", "fd00::3"} {
		all = append(all, netip.MustParseAddr(ip))
	}
	return all, nil
}

// Three silos whose name has addresses of both families bootstrap a cluster of three, of the family of Advertise.
func TestExpectCountsOneFamilyOfAName(t *testing.T) {
	t.Parallel()
	source := discovery.DNS{Name: "silos.test", Port: 7946, Resolver: dual{}}
	for own, want := range map[string][]string{
		"10.0.0.2:7946":  {"10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"},
		"[fd00::3]:7946": {"[fd00::1]:7946", "[fd00::2]:7946", "[fd00::3]:7946"},
	} {
		seeds, err := joinerAt(own, source, 3).resolveExpected(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, seeds)
	}
}

// A silo that waits for the addresses of all silos reports what is wrong with the addresses that it has found.
func TestAddressesThatAreMissing(t *testing.T) {
	t.Parallel()

	resolve := func(source discovery.Source) error {
		_, err := joinerAt("a:1", source, 2).resolveExpected(t.Context())
		return err
	}
	require.ErrorContains(t, resolve(discovery.Static{"b:1", "c:1"}), "lacks this silo's own address a:1")
	require.ErrorContains(t, resolve(discovery.Static{"a:1", "b:1", "c:1"}), "yields 3")
	require.ErrorIs(t, resolve(discovery.File{Path: filepath.Join(t.TempDir(), "none")}), discovery.ErrNone)
}

func joinerAt(addr string, source discovery.Source, expect int) *Joiner {
	self := &identity.Self{Config: identity.Config{Addr: addr}}
	return New(Config{Self: self, Source: source, Expect: expect, Spell: address.AllCanonical})
}
