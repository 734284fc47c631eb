package host

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// CheckKey says why a client may not use a key; most is the silo's MaxKey, and 0 stands for no limit. The error is a
// wire.ErrTooLarge and a wire.ErrNotExecuted.
func CheckKey(id wire.ID, most int) error {
	if most <= 0 || len(id.Key()) <= most {
		return nil
	}
	return fmt.Errorf("a key of %.100s has %d bytes, and the limit is %d. Use a shorter one, or raise the silos' Config.MaxKey: %w: %w",
		id.Kind(), len(id.Key()), most, wire.ErrTooLarge, wire.ErrNotExecuted)
}

// refuseLongKey refuses a client's call if its key is too long, and else returns nil. Silos may use any key, so that
// they reach all that is stored.
func (h *Host) refuseLongKey(req *link.CallRequest, client *Client) *link.CallReply {
	if client == nil {
		return nil
	}
	if err := CheckKey(req.To, h.MaxKey); err != nil {
		return &link.CallReply{Status: link.StatusError, Error: wire.AppendError(nil, err, nil)}
	}

	return nil
}
