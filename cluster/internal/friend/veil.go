package friend

import (
	"bytes"
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo calls veil for each grant that it issues, and the device stores the result in its Share. The device puts the veiled
// grant into its Hello, and calls Unveil on the grants of the other side. It calls Overlaps to find out whether a friend's
// group needs a change in one of its own ranges.

// Veil hides the name of a grant's scope. It lets two devices find out what both share, without telling each other the names
// of the rest.
//
// A label is a hash of a scope under the cluster's secret. A device shows its grants with labels in place of scopes. Each
// device knows the labels of its own scopes, and of all ranges that contain them. So it recognises a grant that covers one
// of its own scopes, and no other. If that grant is wider than its own, the other side cannot recognise the narrower one, so
// the device shows it with its name.
type Veil struct {
	// Grant is a second signed copy of the grant. Its scope has an empty kind, and the label in hex as its key.
	Grant []byte
	// Labels has one for each scope that around returns.
	Labels []byte
	// Locator names the scope in a Unit. It is the scope's label, followed by a mark for each range that contains the scope.
	// A mark is a short hash of the label under that range's Secret, so only a device with a grant for the range can check
	// it. The labels of the ranges would not do: anybody could get grants for keys of their choice, compare labels, and
	// learn the name byte by byte.
	Locator []byte
	// Secret comes only with a grant for a range.
	Secret []byte
}

const (
	labelSize, markSize = 16, 4
	// MaxOverlap is the longest prefix of a range that is matched with narrower scopes, in bytes. It bounds the labels of a grant.
	MaxOverlap = 128
)

// around returns a scope, followed by the ranges that contain it.
func around(s grant.Scope) []grant.Scope {
	key := s.Variable.Key()
	longest := min(len(key), MaxOverlap)
	all := append(make([]grant.Scope, 0, longest+2), s)
	for n := range longest + 1 {
		all = append(all, grant.Scope{Variable: wire.NewID(s.Variable.Kind(), key[:n]), Prefix: true})
	}

	return all
}

// veil computes the Veil of a grant. Only silos have the secret of authority.
func veil(authority grant.Signer, g grant.Grant) (v Veil) {
	secret := authority.Hash(slices.Concat([]byte("martinelli-friends/labels"), authority.Secret))
	keyed := secret[:]
	for i, s := range around(g.Scope) {
		keyed = s.Append(keyed[:len(secret)])
		sum := authority.Hash(keyed) // half of it stays unknown, so nobody can extend it, or make the range's secret
		v.Labels = append(v.Labels, sum[:labelSize]...)
		ofRange := authority.Hash(sum[:])

		// The first scope is the grant's own. Its label begins the locator, and each range around it adds a mark.
		if i > 0 {
			v.Locator = append(v.Locator, mark(authority.Scheme, ofRange[:labelSize], v.Labels[:labelSize])...)
		} else {
			v.Locator = slices.Clone(v.Labels)
			if s.Prefix {
				v.Secret = ofRange[:labelSize]
			}
		}
	}

	g.Scope = grant.Scope{Variable: wire.NewID("", hex.EncodeToString(v.Labels[:labelSize]))}
	v.Grant = authority.Seal(grant.OfGrant, g.Append(nil))
	return v
}

func mark(s grant.Scheme, secret, label []byte) []byte {
	sum := s.Hash(slices.Concat(secret, label))
	return sum[:markSize]
}

// Overlaps says whether a share is a range that has keys in common with the scope of a locator. Either that scope contains
// the share, and its label is among the share's. Or the share contains that scope. The locator then has the share's mark, at
// the index that is the length of the share's prefix.
func (s Share) Overlaps(scheme grant.Scheme, locator []byte) bool {
	if !s.Scope.Prefix || len(locator) < labelSize {
		return false
	}

	label, marks := locator[:labelSize], locator[labelSize:]
	for own := range slices.Chunk(s.Veil.Labels, labelSize) {
		if bytes.Equal(own, label) {
			return true
		}
	}

	at := markSize * len(s.Scope.Variable.Key())
	return at < len(marks) && bytes.HasPrefix(marks[at:], mark(scheme, s.Veil.Secret, label))
}

// Unveil restores the scope of each veiled grant that covers one of shares. The other veiled grants keep their labels, and
// so cover no variable.
func Unveil(grants []grant.Grant, shares []Share) {
	veiled := map[[labelSize]byte]*grant.Grant{}
	for i, g := range grants {
		if g.Scope.Variable.Kind() != "" {
			continue
		}

		if label, err := hex.DecodeString(g.Scope.Variable.Key()); err == nil && len(label) == labelSize {
			veiled[[labelSize]byte(label)] = &grants[i]
		}
	}

	for _, s := range shares {
		scopes := around(s.Scope)
		for i := range min(len(scopes), len(s.Veil.Labels)/labelSize) {
			if g := veiled[[labelSize]byte(s.Veil.Labels[i*labelSize:])]; g != nil {
				g.Scope = scopes[i]
			}
		}
	}
}
