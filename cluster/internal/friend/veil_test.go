package friend

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAGrantIsReadOnlyWithinItsScope(t *testing.T) {
	t.Parallel()

	authority := signing.NewAuthority([]byte("secret"), "c")
	key := func(key string) grant.Scope { return grant.Scope{Variable: wire.NewID("cards", key)} }
	under := func(key string) grant.Scope { return grant.Scope{Variable: wire.NewID("cards", key), Prefix: true} }
	long := strings.Repeat("x", MaxOverlap+1)
	for _, c := range []struct {
		shown, own grant.Scope
		read       bool
	}{
		{key("a/1"), key("a/1"), true},
		{under("a/"), key("a/1"), true},
		{under(""), under("a/"), true},
		{under(long[1:]), key(long), true},
		{under(long), under(long), true},
		{under(long), key(long), false},
		{key("a/"), key("a/1"), false},
		{key("a/1"), under("a/"), false},
		{under("b/"), key("a/1"), false},
		{under(""), grant.Scope{Variable: wire.NewID("lists", "a")}, false},
	} {
		signed := blind(authority, grant.Grant{Principal: "alice", Scope: c.shown}).Grant
		require.NotContains(t, string(signed), "cards")
		verifier := Judge{Scheme: authority.Scheme, Authority: authority.Public}
		grants := verifier.Grants("alice", [][]byte{signed})
		Unveil(grants, []Share{{Scope: c.own, Veil: blind(authority, grant.Grant{Scope: c.own})}})
		require.Equal(t, c.read, grants[0].Scope == c.shown, "%+v", c)
	}

	guessed := blind(signing.NewAuthority([]byte("guess"), "c"), grant.Grant{})
	require.NotEqual(t, guessed.Labels, blind(authority, grant.Grant{}).Labels)
}

func TestOnlyARangeThatOverlapsRecognisesALocator(t *testing.T) {
	t.Parallel()

	authority := signing.NewAuthority([]byte("secret"), "c")
	share := func(name string) Share {
		key, prefix := strings.CutSuffix(name, "*")
		scope := grant.Scope{Variable: wire.NewID("cards", key), Prefix: prefix}
		return Share{Scope: scope, Veil: blind(authority, grant.Grant{Scope: scope})}
	}

	for other, overlaps := range map[string]bool{"a/*": true, "*": true, "a/1": true, "a/1*": true, "a/": true, "a": false, "b/*": false, "ab1": false} {
		require.Equal(t, overlaps, share("a/*").Overlaps(authority.Scheme, share(other).Veil.Locator), other)
	}

	require.False(t, share("*").Overlaps(authority.Scheme, []byte{1}))
	one, other := share("a/1").Veil, share("a/2").Veil
	require.Empty(t, one.Secret)
	require.NotEqual(t, one.Locator[labelSize:][:macSize], other.Locator[labelSize:][:macSize], "common prefixes do not show")
}
