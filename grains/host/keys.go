package host

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// CheckKey returns an error if a key is too long for a client to use. maxBytes is the silo's MaxKey, and 0 means no limit. The
// error matches wire.ErrTooLarge and wire.ErrNotExecuted.
func CheckKey(id wire.ID, maxBytes int) error {
	if maxBytes <= 0 || len(id.Key()) <= maxBytes {
		return nil
	}
	return fmt.Errorf("a key of %.100s has %d bytes, and the limit is %d. Use a shorter one, or raise the silos' Config.MaxKey: %w: %w",
		id.Kind(), len(id.Key()), maxBytes, wire.ErrTooLarge, wire.ErrNotExecuted)
}

// refuseLongKey refuses a client's call if its key is too long, and otherwise returns nil. Silos may use any key, so that they
// can reach all stored grains.
func (h *Host) refuseLongKey(req *link.CallRequest, client *Client) *link.CallReply {
	if client == nil {
		return nil
	}
	if err := CheckKey(req.To, h.MaxKey); err != nil {
		return &link.CallReply{Status: link.StatusError, Error: wire.AppendError(nil, err, nil)}
	}

	return nil
}
