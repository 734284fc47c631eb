package link

import (
	"errors"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// AppendGrant appends the encoding of a grant (a silo's right to serve one slot of one kind, with its fencing token) to b.
func AppendGrant(b []byte, g view.Grant) []byte { return putGrant(b, &g) }

// A grant without a kind, or with a slot that does not exist, is refused.
//
//pb:message Grant view.Grant decode=DecodeGrant check=checkGrant 1=Kind,get=nameOf 2=Slot,max=view.Slots-1 3=Token

func checkGrant(g *view.Grant) error {
	if g.Kind == "" {
		return &wire.DecodeFailure{Err: errors.New("a grant without a kind")}
	}
	return nil
}
