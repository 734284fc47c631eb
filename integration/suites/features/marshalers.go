package features

import (
	"context"
	"errors"
	"iter"
	"math/big"
	"net/netip"
	"net/url"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrSpoiled is the error of a Token that cannot be encoded.
var ErrSpoiled = errors.New("the token is spoiled")

// Token has only a binary form. Like some decimal types, it cannot read the encoding of its own zero value.
type Token struct{ secret []byte }

// NewToken returns a token. One with the secret "spoiled" cannot be encoded.
func NewToken(secret string) Token { return Token{[]byte(secret)} }

// MarshalBinary implements encoding.BinaryMarshaler.
func (t Token) MarshalBinary() ([]byte, error) {
	if string(t.secret) == "spoiled" {
		return nil, ErrSpoiled
	}

	return append([]byte{1}, t.secret...), nil
}

// UnmarshalBinary keeps its argument, and panics if there is no secret.
func (t *Token) UnmarshalBinary(b []byte) error {
	_ = b[1]
	t.secret = b[1:]

	return nil
}

// Host has the promoted methods of its address, which know nothing of the name.
type Host struct {
	netip.Addr
	Name string
}

// Code can be encoded by its fields, so its methods are not used.
type Code struct{ Number int }

// MarshalText loses the number.
func (Code) MarshalText() ([]byte, error) { return []byte("code"), nil }

// UnmarshalText does nothing.
func (*Code) UnmarshalText([]byte) error { return nil }

// Invoice has types that encode themselves in each position.
type Invoice struct {
	Total  *big.Int
	Rate   big.Rat
	From   []netip.Addr
	Pair   [2]netip.Addr
	Parts  map[string]*big.Int
	Link   *url.URL
	Token  Token
	Tokens []Token
	Host   Host
	Code   Code
}

// Till stores such types.
type Till interface {
	grains.Keyed[string]
	Echo(ctx context.Context, i Invoice) (Invoice, error)
	Keep(ctx context.Context, i Invoice) error
	Kept(ctx context.Context) (Invoice, error)
	// Add adds n to the sum, and then overwrites n. With abort, the transaction is rolled back after the update.
	Add(ctx context.Context, n *big.Int, abort bool) (*big.Int, error)
	Issue(ctx context.Context, secret string) (Token, error)
	// Spoil tries to save a token that cannot be encoded.
	Spoil(ctx context.Context) error
	//grain:durable
	Book(ctx context.Context, i Invoice) error
	//grain:oneway
	Drop(ctx context.Context, i Invoice) error
	Senders(ctx context.Context, i Invoice) iter.Seq2[netip.Addr, error]
	// Allow saves a network that it makes of the address and the bits, which may be too many.
	Allow(ctx context.Context, address netip.Addr, bits int) error
	Allowed(ctx context.Context, network netip.Prefix) (bool, error)
}

// ErrAbort is the error of Add with abort.
var ErrAbort = errors.New("aborted as requested")

type till struct {
	grains.Implements[Till]
	kept    grains.State[Invoice]
	sum     txn.State[big.Int]
	allowed grains.State[netip.Prefix]
}

func (t *till) Echo(_ context.Context, i Invoice) (Invoice, error) { return i, nil }

func (t *till) Keep(ctx context.Context, i Invoice) error {
	t.kept.Value = i
	return t.kept.Save(ctx)
}

func (t *till) Kept(context.Context) (Invoice, error) { return t.kept.Value, nil }

func (t *till) Add(ctx context.Context, n *big.Int, abort bool) (*big.Int, error) {
	defer n.SetInt64(-1)

	return txn.AtomicValue(ctx, t, func(ctx context.Context) (after *big.Int, err error) {
		err = t.sum.Update(ctx, func(sum *big.Int) error {
			after = sum.Add(sum, n)
			return nil
		})
		if err == nil && abort {
			err = ErrAbort
		}
		return after, err
	})
}

func (t *till) Issue(_ context.Context, secret string) (Token, error) { return NewToken(secret), nil }

func (t *till) Spoil(ctx context.Context) error {
	return t.Keep(ctx, Invoice{Token: NewToken("spoiled")})
}

func (t *till) Book(ctx context.Context, i Invoice) error { return t.Keep(ctx, i) }

func (t *till) Drop(ctx context.Context, i Invoice) error { return t.Keep(ctx, i) }

func (t *till) Allow(ctx context.Context, address netip.Addr, bits int) error {
	t.allowed.Value = netip.PrefixFrom(address, bits)
	return t.allowed.Save(ctx)
}

func (t *till) Allowed(_ context.Context, network netip.Prefix) (bool, error) {
	return t.allowed.Value == network, nil
}

func (t *till) Senders(_ context.Context, i Invoice) iter.Seq2[netip.Addr, error] {
	return func(yield func(netip.Addr, error) bool) {
		for _, sender := range i.From {
			if !yield(sender, nil) {
				return
			}
		}
	}
}
