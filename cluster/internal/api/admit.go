package api

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// Reading and decoding a large body costs memory and time. So before a body of more than maxSmallBody bytes is decoded, the
// rules are asked whether this principal may make such a request at all. The API session authorizes the whole request later.

const (
	// maxSmallBody is the size up to which decoding a body costs less than asking the rules a second time.
	maxSmallBody = 1 << 10
	// valueBytes estimates the memory that a write needs per value of its JSON, while it is converted to an operation.
	valueBytes = 96
)

// mayBegin asks the rules about a request without its body, at most once. An unknown variable, stream or saga is reported
// later.
func (c *caller) mayBegin(ctx context.Context, r *front.Request) error {
	if r.Admitted {
		return nil
	}

	r.Admitted = true
	access := wire.Access{Grain: wire.NewID(r.Name, r.Key)}
	switch r.Op {
	case "call":
		_, m, err := c.method(r)
		if err != nil {
			return err
		}
		access.Method = m.Name
	case "write":
		access = wire.Access{Variable: access.Grain}
	case "publish":
		access.Method = "Publish"
	case "saga":
		name := txn.SagaPrefix + strings.TrimPrefix(r.Name, txn.SagaPrefix)
		access = (wire.Access{Grain: wire.NewID(name, r.Key), Method: sagaMethods[r.Method]})
		if !c.served[servedName{name, access.Method}] {
			return nil
		}
	default:
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()

	return c.apiSession.MayBegin(ctx, access, r.Once)
}

// admit is called before a body is decoded. For a large body it asks the rules, and counts the memory that decoding will take,
// until release is called.
func (c *caller) admit(ctx context.Context, r *front.Request) (release func(), err error) {
	if len(r.Body) <= maxSmallBody {
		return func() {}, nil
	}
	if err := c.mayBegin(ctx, r); err != nil {
		return nil, err
	}

	total := len(r.Body)
	if r.Op == "write" {
		_, values := front.Count(r.Body)
		// A write takes about three times its JSON, and more for each value.
		total = 3*total + valueBytes*values
	}

	// Weigh returns the functions that count and release decoding memory in the principal's quota.
	reserve, release := c.apiSession.Weigh(len(r.Body))
	if total > maxUncountedBody {
		err = reserve(total)
	}

	return release, err
}
