//go:build !js

package peer

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Invite fails: invitations are for browsers.
func (p *Peers) Invite(context.Context) (Meeting, error) {
	return Meeting{}, fmt.Errorf("invitations are for browsers, so use an address here: %w", wire.ErrUnsupported)
}

// Accept fails like Invite.
func (p *Peers) Accept(ctx context.Context, _ string) (Meeting, error) { return p.Invite(ctx) }
