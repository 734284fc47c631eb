package friend

import (
	"encoding/hex"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Veil lets two devices find out what both share, without telling each other the names of the rest.
//
// A label is a hash of a scope under the cluster's secret. A device shows its grants with labels in place of scopes. The other
// side knows the labels of its own scopes, and of the ranges around them. So it can read a grant that covers one of its own, and no
// other. If that is wider than its own, it answers with its own in the clear.
type Veil struct {
	// Grant is signed. Its scope has no kind, and the label for a key.
	Grant []byte
	// Labels has one for each scope that around returns.
	Labels []byte
}

const (
	labelSize = 16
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

func veil(authority grant.Signer, g grant.Grant) (v Veil) {
	secret := authority.Hash(slices.Concat([]byte("martinelli-friends/labels"), authority.Secret))
	keyed := secret[:]
	for _, s := range around(g.Scope) {
		keyed = s.Append(keyed[:len(secret)])
		sum := authority.Hash(keyed) // half of it stays unknown, so nobody can extend it
		v.Labels = append(v.Labels, sum[:labelSize]...)
	}
	g.Scope = grant.Scope{Variable: wire.NewID("", hex.EncodeToString(v.Labels[:labelSize]))}
	v.Grant = authority.Seal(grant.OfGrant, g.Append(nil))
	return v
}

// Unveil gives those grants their scopes that cover one of some shares. The others that are veiled go on covering nothing.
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
