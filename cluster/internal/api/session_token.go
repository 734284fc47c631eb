package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file gives callers a session token across regions, so that they read their own writes of global variables, which are
// replicated between linked regions. It has nothing to do with logins. respond calls awaitToken before a request, and
// setTokenHeader after it. A socket uses socketTokens. A token consists of stamps (wire.Stamp), which identify the states that its
// reader has seen.
//
// A caller that may change its region sends the header Martinelli-Session: "new" at first, and then the token of the last answer.
// The request waits until all silos of its region have the global writes that the token stands for. The token of the answer
// stands for everything that the region has committed by then. It is a token of variable.Session, of which only the part for
// global variables counts.
//
// The answers to concurrent requests may arrive in any order, so a caller may send several tokens, separated by commas.

const (
	tokenHeader, newToken = "Martinelli-Session", "new"
	// lostToken is returned for a request that may have written, if the region cannot determine what it has committed.
	lostToken = "lost"
	// maxToken is larger than a token with the maximum number of regions, in bytes.
	maxToken = 16 << 10
	// socketWait is how long a request of a socket waits for the writes of its token. The socket's later writes wait behind it.
	socketWait = 5 * time.Second
)

var (
	behind      = front.Class{Name: "Behind", Status: http.StatusServiceUnavailable}
	sessionLost = front.Class{Name: "SessionLost", Status: http.StatusGone}
)

// Region is what tokens need from a silo with global variables: see cluster/silo/internal/regions.
type Region interface {
	AwaitEverywhere(ctx context.Context, seen []wire.Stamp) error
	Stamps(ctx context.Context) ([]wire.Stamp, error)
}

// token returns the session tokens of a request, or "". Without global variables the header means nothing.
func (c *caller) token(r *http.Request) string {
	if c.Region == nil {
		return ""
	}
	return strings.Join(r.Header.Values(tokenHeader), ",")
}

// awaitToken waits for the writes of a request's tokens.
func (c *caller) awaitToken(r *http.Request) error {
	tokens := c.token(r)
	if tokens == "" {
		return nil
	}
	return c.awaitWrites(r.Context(), tokens, preferredWait(r.Header, c.Timeout))
}

// preferredWait returns the time in the header "Prefer: wait=SECONDS" of RFC 7240, between one second and maxWait.
func preferredWait(header http.Header, maxWait time.Duration) time.Duration {
	for preference := range strings.SplitSeq(strings.Join(header.Values("Prefer"), ","), ",") {
		value, isWait := strings.CutPrefix(strings.TrimSpace(preference), "wait=")
		if seconds, err := strconv.ParseUint(value, 10, 16); isWait && err == nil {
			return min(time.Duration(max(seconds, 1))*time.Second, maxWait)
		}
	}

	return maxWait
}

// awaitWrites waits for the writes that the given tokens stand for.
func (c *caller) awaitWrites(ctx context.Context, tokens string, wait time.Duration) error {
	if tokens == newToken {
		return nil
	}

	stamps, err := stampsOf(tokens)
	if err != nil {
		return err
	}

	region := c.Region()
	if region == nil {
		return tryAgain("the silo does not serve")
	}

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	switch err := region.AwaitEverywhere(ctx, stamps); {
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

// stampsOf merges tokens that are separated by commas.
func stampsOf(tokens string) ([]wire.Stamp, error) {
	var session wire.Session
	for token := range strings.SplitSeq(tokens, ",") {
		token = strings.TrimSpace(token)
		switch token {
		case newToken:
			continue
		case lostToken:
			return nil, front.Refuse(sessionLost, "the region of the last request could not tell what that request wrote. Send %s: %s", tokenHeader, newToken)
		}

		b, err := base64.RawURLEncoding.DecodeString(token)
		if len(tokens) > maxToken || err != nil || session.Merge(b) != nil {
			return nil, front.Wrong(tokenHeader, "send the header of the last answer, or %q", newToken)
		}
	}

	return session.RegionStamps(), nil
}

// setTokenHeader sets the session token header of the answer, if the request has that header.
func (c *caller) setTokenHeader(w http.ResponseWriter, r *http.Request, mayHaveWritten bool) {
	if c.token(r) == "" {
		return
	}

	if token := c.nextToken(r.Context(), mayHaveWritten); token != "" {
		w.Header().Set(tokenHeader, token)
	}
}

// nextToken returns the token for an answer. Without a majority, only a request that may have written gets one.
func (c *caller) nextToken(ctx context.Context, mayHaveWritten bool) (token string) {
	if mayHaveWritten {
		token = lostToken
	}

	region := c.Region()
	if region == nil {
		return token
	}

	stamps, err := region.Stamps(ctx)
	if err != nil {
		return token
	}

	var session wire.Session
	for _, s := range stamps {
		session.Saw(wire.ID{}, nil, s)
	}

	return cmp.Or(base64.RawURLEncoding.EncodeToString(session.Append(nil)), newToken)
}

// socketTokens implements front.Sessions.
type socketTokens struct{ *caller }

// sessions returns the front.Sessions of a socket, or nil without global variables.
func (c *caller) sessions() front.Sessions {
	if c.Region == nil {
		return nil
	}
	return socketTokens{c}
}

// Await implements front.Sessions.
func (s socketTokens) Await(ctx context.Context, tokens string) error {
	return s.awaitWrites(ctx, tokens, min(socketWait, s.Timeout))
}

// Token implements front.Sessions. A request that has failed gets a token too, if it may have written. The Fate of its error states
// whether it has run.
func (s socketTokens) Token(ctx context.Context, r *front.Request, err error) string {
	reads := r.Op == "read" || r.Op == "keys"
	if err != nil && (reads || explain(err).Fate == front.NotRun) {
		return ""
	}
	return s.nextToken(ctx, !reads)
}
