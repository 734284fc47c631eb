package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller that may change its region sends the header Session-Token: "new" at first, and then that of the last answer. The request
// waits until its region has the global writes that the token stands for. The token of the answer stands for all that the region
// has committed by then. It is a token of variable.Session, of which only the part for global variables counts.

const (
	tokenHeader, newToken = "Session-Token", "new"
	// maxToken is more than the token of the most regions takes, in bytes.
	maxToken = 16 << 10
)

// Region is what tokens need of a silo with global variables: see the Region of grains/variable/host.
type Region interface {
	Await(ctx context.Context, kind string, seen []wire.Stamp) (pos uint64, err error)
	Stamps(ctx context.Context) ([]wire.Stamp, error)
}

// awaitToken waits for the writes of a request's token, and returns a context whose reads show them.
func (c *caller) awaitToken(ctx context.Context, r *http.Request) (context.Context, error) {
	token := r.Header.Get(tokenHeader)
	if token == "" || token == newToken {
		return ctx, nil
	}
	var session wire.Session
	b, err := base64.RawURLEncoding.DecodeString(token)
	if len(token) > maxToken || err != nil || session.Merge(b) != nil {
		return nil, front.Wrong(tokenHeader, "send the header of the last answer, or %q", newToken)
	}
	region := c.Region()
	if region == nil {
		return nil, tryAgain("the silo does not serve global variables")
	}
	seen, _ := session.Stamps(wire.ID{}) // no token of that size fills a session
	bounded, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	_, err = region.Await(bounded, "", seen)
	return gateway.WithSeen(ctx, seen), err
}

// giveToken sets the header of the answer to a request that has one. It sets none while the region has no majority.
func (c *caller) giveToken(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get(tokenHeader) == "" {
		return
	}
	region := c.Region()
	if region == nil {
		return
	}
	stamps, err := region.Stamps(r.Context())
	if err != nil {
		return
	}
	var session wire.Session
	for _, s := range stamps {
		session.Saw(wire.ID{}, nil, s)
	}
	w.Header().Set(tokenHeader, cmp.Or(base64.RawURLEncoding.EncodeToString(session.Append(nil)), newToken))
}
