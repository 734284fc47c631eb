package login

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// Identify checks the bearer token of a request as [Login.Who] does, and has the same errors. It also returns the claims, and when
// the person has signed in: the token's auth_time, or else its iat. It makes a Login the argument of silo.Silo.StaffHandler.
func (l *Login) Identify(r *http.Request) (silo.Identity, error) {
	principal, claims, err := l.identify(r)
	if err != nil {
		return silo.Identity{}, err
	}

	verified, err := payloadOf(r.Header.Get("Authorization"))
	if err != nil {
		return silo.Identity{}, badToken(err)
	}

	signedIn := cmp.Or(verified.seconds("auth_time"), verified.seconds("iat"))
	return silo.Identity{Principal: principal, Claims: *claims, SignedIn: time.Unix(signedIn, 0)}, nil
}

// payloadOf decodes the claims of the JWT in a header. It verifies nothing.
func payloadOf(authorization string) (claims object, _ error) {
	_, rest, _ := strings.Cut(authorization, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	payload, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil {
		return nil, err
	}

	err = json.Unmarshal(payload, &claims)
	return claims, err
}
