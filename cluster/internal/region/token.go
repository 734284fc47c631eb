package region

import (
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// MaxToken bounds the text of a token in bytes. One for three regions has about 100.
const MaxToken = 12 << 10

// ErrLost says that a region has other writes in place of those of a token.
var ErrLost = errors.New("a region has lost writes that the token stands for. Start with an empty token")

// Token stands for the global writes that a client has made or seen. The zero token stands for none.
//
//pb:options append=body decode=decodeToken
type Token struct {
	has commit.Vector `pb:"1,limit=commit.MaxOrigins"`
}

// With returns a token that also stands for all that a region has. Read the region at a replica that has applied the client's write.
func (t Token) With(r commit.Region) Token {
	has := r.Has().With(t.has...)
	return Token{has[:min(len(has), commit.MaxOrigins)]} // only origins that a client has made up can be too many
}

// ShownBy says whether a region has all that the token stands for. The caller then reads at that position of the ledger or later.
// Writes that were lost with their region never show, so the caller bounds its wait. The error is ErrLost.
func (t Token) ShownBy(r commit.Region) (bool, error) {
	if r.Contradicts(t.has) != nil {
		return false, ErrLost
	}
	return r.Serves() && r.Has().Covers(t.has), nil
}

// String returns text that is safe in a URL or a header. It names no variable.
func (t Token) String() string { return base64.RawURLEncoding.EncodeToString(t.body(nil)) }

// ParseToken reads what [Token.String] has returned.
func ParseToken(text string) (t Token, _ error) {
	if len(text) > MaxToken {
		return t, fmt.Errorf("a token of regions has at most %d bytes", MaxToken)
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		t, err = decodeToken(b)
	}
	if err != nil {
		return Token{}, fmt.Errorf("that is no token of regions: %w", err)
	}
	return t, nil
}
