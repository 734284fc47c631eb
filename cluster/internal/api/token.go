package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file gives HTTP callers a session token across regions, so that they read their own writes of global variables. It has
// nothing to do with logins. respond calls awaitToken before a request, and giveToken after it.
//
// A caller that may change its region sends the header Martinelli-Session: "new" at first, and then that of the last answer. The
// request waits until all silos of its region have the global writes that the token stands for. The token of the answer stands for
// all that the region has committed by then. It is a token of variable.Session, of which only the part for global variables counts.

const (
	tokenHeader, newToken = "Martinelli-Session", "new"
	// lostToken is given for a request that may have written, if the region cannot tell what it has committed.
	lostToken = "lost"
	// maxToken is more than the token of the most regions takes, in bytes.
	maxToken = 16 << 10
)

var (
	behind      = front.Class{Name: "Behind", Status: http.StatusServiceUnavailable}
	sessionLost = front.Class{Name: "SessionLost", Status: http.StatusGone}
)

// Region is what tokens need of a silo with global variables: see cluster/silo/internal/regions.
type Region interface {
	AwaitEverywhere(ctx context.Context, seen []wire.Stamp) error
	Stamps(ctx context.Context) ([]wire.Stamp, error)
}

// token returns the session token of a request, or "". Without global variables the header means nothing.
func (c *caller) token(r *http.Request) string {
	if c.Region == nil {
		return ""
	}
	return r.Header.Get(tokenHeader)
}

// awaitToken waits for the writes of a request's token.
func (c *caller) awaitToken(r *http.Request) error {
	token := c.token(r)
	switch token {
	case "", newToken:
		return nil
	case lostToken:
		return front.Refuse(sessionLost, "the region of the last request could not tell what that has written. Send %s: %s", tokenHeader, newToken)
	}
	var session wire.Session
	b, err := base64.RawURLEncoding.DecodeString(token)
	if len(token) > maxToken || err != nil || session.Merge(b) != nil {
		return front.Wrong(tokenHeader, "send the header of the last answer, or %q", newToken)
	}
	region := c.Region()
	if region == nil {
		return tryAgain("the silo does not serve")
	}
	ctx, cancel := context.WithTimeout(r.Context(), c.Timeout)
	defer cancel()
	switch err := region.AwaitEverywhere(ctx, session.RegionStamps()); {
	case err == nil:
		return nil
	case errors.Is(err, wire.ErrSessionLost):
		return front.Refuse(sessionLost, "the writes of the token are lost. Send %s: %s", tokenHeader, newToken)
	default:
		p := front.Refuse(behind, "%v. Try again, or do without those writes and send %s: %s", err, tokenHeader, newToken)
		p.Retry = true
		return p
	}
}

// giveToken sets the header of the answer to a request that has one. Without a majority, only one that may have written gets it.
func (c *caller) giveToken(w http.ResponseWriter, r *http.Request, mayHaveWritten bool) {
	if c.token(r) == "" {
		return
	}
	if mayHaveWritten {
		w.Header().Set(tokenHeader, lostToken)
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
