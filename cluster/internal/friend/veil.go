package friend

import (
	"bytes"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo calls blind for each grant that it issues, and the device stores the result in its Share. The device puts the blinded
// grant, whose scope is hidden, into its Hello, and calls Unveil on the grants of the other side. It calls Overlaps to find out
// whether a friend's group depends on a change in one of its own ranges.
//
// A friend is a device of another principal. A grant is a signed permission to read or write a scope. A scope is a variable or a
// range: the variables of a family whose keys have a given prefix. A Share is a scope that a device exchanges with its friends, and
// a Hello is the first message that it sends to one.

// Veil hides (blinds) the name of a grant's scope. It lets two devices find out which scopes both share, without revealing the
// names of their other scopes to each other.
//
// A label is a hash of a scope, keyed with the cluster's secret. A device presents its grants with labels in place of scopes.
// Each device knows the labels of its own scopes, and of all ranges that contain them. So it recognises a grant that covers one
// of its own scopes, and no other. If that grant is wider than its own, the other side cannot recognise the narrower one, so the
// device presents it with its name.
type Veil struct {
	// Grant is a second signed copy of the grant. Its scope has an empty kind, and the label in hex as its key.
	Grant []byte
	// Labels is the concatenation of one label for each scope that enclosingScopes returns.
	Labels []byte
	// Locator identifies the scope in a Unit. It is the scope's label, followed by a MAC for each range that contains the scope.
	// The MAC is a short hash of the label, keyed with that range's Secret, so only a device with a grant for the
	// range can check it. The labels of the ranges cannot be used instead: anybody could get grants for keys of their choice,
	// compare labels, and learn the name byte by byte.
	Locator []byte
	// Secret is set only in a grant for a range.
	Secret []byte
}

const (
	labelSize, macSize = 16, 4
	// MaxOverlap is the longest prefix of a range that is matched with narrower scopes, in bytes. It bounds the labels of a grant.
	MaxOverlap = 128
)

// enclosingScopes returns a scope, followed by the ranges that contain it.
func enclosingScopes(s grant.Scope) []grant.Scope {
	key := s.Variable.Key()
	longest := min(len(key), MaxOverlap)
	all := append(make([]grant.Scope, 0, longest+2), s)
	for n := range longest + 1 {
		all = append(all, grant.Scope{Variable: wire.NewID(s.Variable.Kind(), key[:n]), Prefix: true})
	}

	return all
}

// blind computes the Veil of a grant. authority is the cluster's signing key, whose secret only silos have. Its method Seal appends
// a signature.
func blind(authority grant.Signer, g grant.Grant) (v Veil) {
	secret := authority.Hash(slices.Concat([]byte("martinelli-friends/labels"), authority.Secret))
	keyed := secret[:]
	for i, s := range enclosingScopes(g.Scope) {
		keyed = s.Append(keyed[:len(secret)])
		sum := authority.Hash(keyed) // half of the hash stays secret, which prevents length extension and the derivation of the range's secret
		v.Labels = append(v.Labels, sum[:labelSize]...)
		rangeSecret := authority.Hash(sum[:])

		// The first scope is the grant's own. Its label begins the locator, and each enclosing range adds a MAC.
		if i > 0 {
			v.Locator = append(v.Locator, rangeMAC(authority.Scheme, rangeSecret[:labelSize], v.Labels[:labelSize])...)
		} else {
			v.Locator = slices.Clone(v.Labels)
			if s.Prefix {
				v.Secret = rangeSecret[:labelSize]
			}
		}
	}

	g.Scope = grant.Scope{Variable: wire.NewID("", hex.EncodeToString(v.Labels[:labelSize]))}
	v.Grant = authority.Seal(grant.OfGrant, g.Append(nil))
	return v
}

func rangeMAC(s grant.Scheme, secret, label []byte) []byte {
	sum := s.Hash(slices.Concat(secret, label))
	return sum[:macSize]
}

// Overlaps reports whether a share is a range that has keys in common with the scope of a locator. There are two cases. If that
// scope contains the share, its label is among the share's labels. If the share contains that scope, the locator has the share's
// MAC, at the index that equals the length of the share's prefix.
func (s Share) Overlaps(scheme grant.Scheme, locator []byte) bool {
	if !s.Scope.Prefix || len(locator) < labelSize {
		return false
	}

	label, macs := locator[:labelSize], locator[labelSize:]
	for own := range slices.Chunk(s.Veil.Labels, labelSize) {
		if bytes.Equal(own, label) {
			return true
		}
	}

	at := macSize * len(s.Scope.Variable.Key())
	return at < len(macs) && bytes.HasPrefix(macs[at:], rangeMAC(scheme, s.Veil.Secret, label))
}

// Unveil restores the scope of each blinded grant that covers one of shares. The other blinded grants keep their labels, and
// so cover no variable.
func Unveil(grants []grant.Grant, shares []Share) {
	blinded := map[[labelSize]byte]*grant.Grant{}
	for i, g := range grants {
		if g.Scope.Variable.Kind() != "" {
			continue
		}

		if label, err := hex.DecodeString(g.Scope.Variable.Key()); err == nil && len(label) == labelSize {
			blinded[[labelSize]byte(label)] = &grants[i]
		}
	}

	for _, s := range shares {
		scopes := enclosingScopes(s.Scope)
		for i := range min(len(scopes), len(s.Veil.Labels)/labelSize) {
			if g := blinded[[labelSize]byte(s.Veil.Labels[i*labelSize:])]; g != nil {
				g.Scope = scopes[i]
			}
		}
	}
}
