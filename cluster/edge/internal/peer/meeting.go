package peer

import "context"

// Meeting is one side of an invitation.
type Meeting struct {
	// Text is for the other device; "" if that needs nothing more.
	Text string
	// Wait returns when the two are connected, or will not be. Friend is "" for a device of the same principal.
	Wait func(ctx context.Context) (friend string, err error)
	// End withdraws the invitation, or ends its connection.
	End func()
}
