package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// authorizeStored runs after authorize. It checks the two requests that can do more than a permission for one method was meant to
// allow:
//
//   - A grain that is always active uses memory indefinitely, and a rule for a whole kind allows any key.
//   - A delayed call replaces any delayed call of the same name, whatever its method, and can occupy the grain's capacity for
//     durable calls for years.
func (h *Host) authorizeStored(ctx context.Context, req *link.CallRequest, kind wire.Kind, called wire.Handler) (reply *link.CallReply, refused error) {
	if req.Origin != link.OriginClient {
		return nil, nil
	}

	switch stored := wire.ReminderIn(called, req.Args); {
	case stored.IsAlwaysActive() && req.Values.Origin().Session:
		return &link.CallReply{
			Status: link.StatusDenied,
			Detail: "a session cannot decide whether a grain is always active. Let a method of the grain do that",
		}, nil
	case stored.IsDelayed():
		return h.authorize(ctx, req, kind, called, "ClearReminder")
	}

	return nil, nil
}
