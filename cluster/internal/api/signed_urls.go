package api

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An element such as <video> cannot send a token. So GET /addresses/{store}/{key} returns a signed URL: the path of a file with a
// signature. The signature replaces the caller's login in a GET or a HEAD of that file, and nowhere else. Rules and quotas then
// apply as to any request.
//
// The signature is a signedLogin, encrypted and authenticated together with the file's store and key. Silos store nothing for it,
// and it reveals nothing of the user to logs and proxies. It becomes invalid at its expiry, and when Revoke changes the epoch of
// its principal, a value that the signature contains (see Secrets.Epoch).

const (
	signatureParameter = "martinelli-signature"
	defaultURLLifetime = 10 * time.Minute
	// maxSignature keeps a signed URL within the 8 KiB that proxies commonly allow for a request's first line, even with the
	// longest key.
	maxSignature = 4 << 10
	// saltBytes is the length of the random prefix of a signature, from which the signature's key is derived.
	saltBytes = 16
	// nameHeader holds the percent-encoded file name of downloads. A signed URL stores the name, and passes it to package
	// files/internal/host. It is a header because release 0.5 ignores unknown headers, but refuses unknown query parameters.
	nameHeader = "Martinelli-File-Name"
	// maxFileName is the maximum length of that name, in characters.
	maxFileName = 255
)

var (
	invalidURLClass = front.Class{Name: "AddressEnded", Status: http.StatusForbidden}

	errWrongURL   = front.Refuse(invalidURLClass, "the signature is not of this file or this cluster. Ask for a new signed URL")
	errExpiredURL = front.Refuse(invalidURLClass, "the signed URL has expired. Ask for a new one")
	errRevokedURL = front.Refuse(invalidURLClass, "the signed URL was revoked. Ask for a new one")
)

// Secrets is what signed URLs need from a silo: see cluster/silo/internal/edges. All silos of a cluster give the same answers.
type Secrets interface {
	Key(ctx context.Context) ([]byte, error)
	// Epoch changes when the principal is revoked. It requires a majority.
	Epoch(ctx context.Context, principal string) ([]byte, error)
	// OnRevoke calls end before a Revoke of the principal returns, until stop is called. isCertain is false if the silo cannot
	// tell whether it has missed a revocation.
	OnRevoke(principal string, end func(isCertain bool)) (stop func())
}

// signedLogin is the login that a signed URL represents. Silos of different releases read each other's signatures, so do not
// change the JSON field names.
type signedLogin struct {
	Principal []byte    `json:"p"` // Bytes, because the principal and the claims need not be UTF-8.
	Claims    [][]byte  `json:"c"` // the name, the e-mail address and the roles; empty for a login without claims
	Epoch     []byte    `json:"e"`
	Expires   time.Time `json:"x"`
	Filename  string    `json:"f,omitempty"`
}

func newSignedLogin(v *gateway.Visitor, expires time.Time) signedLogin {
	login := signedLogin{Principal: []byte(v.Identity().Principal), Expires: expires.UTC()}
	if c := v.Claims(); c != nil {
		for _, text := range append([]string{c.Name, c.Email}, c.Roles...) {
			login.Claims = append(login.Claims, []byte(text))
		}
	}

	return login
}

func (s signedLogin) claims() *wire.Claims {
	if len(s.Claims) < 2 {
		return nil
	}

	c := &wire.Claims{Name: string(s.Claims[0]), Email: string(s.Claims[1])}
	for _, role := range s.Claims[2:] {
		c.Roles = append(c.Roles, string(role))
	}

	return c
}

// cipherOf returns the cipher of one signature. Each signature has its own key, so there is no limit on how many signatures a
// cluster may create.
func cipherOf(key, salt []byte) (cipher.AEAD, error) {
	derivedKey, err := hkdf.Key(sha256.New, key, salt, "", 32)
	if err != nil {
		return nil, err
	}

	block, err := aes.NewCipher(derivedKey)
	if err != nil {
		return nil, err
	}

	return cipher.NewGCMWithRandomNonce(block)
}

func signedPart(file wire.ID) []byte { return append(wire.AppendText(nil, file.Kind()), file.Key()...) }

func (s signedLogin) seal(key []byte, file wire.ID) (string, error) {
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // It cannot fail.
	aead, err := cipherOf(key, salt)
	if err != nil {
		return "", err
	}

	plain, err := json.Marshal(s)
	return base64.RawURLEncoding.EncodeToString(aead.Seal(salt, nil, plain, signedPart(file))), err
}

func unseal(key []byte, signature string, file wire.ID) (login signedLogin, _ error) {
	sealed, err := base64.RawURLEncoding.DecodeString(signature)
	if err != nil || len(sealed) < saltBytes || len(signature) > maxSignature {
		return login, errWrongURL
	}

	aead, err := cipherOf(key, sealed[:saltBytes])
	if err != nil {
		return login, err
	}

	plain, err := aead.Open(nil, nil, sealed[saltBytes:], signedPart(file))
	if err != nil || json.Unmarshal(plain, &login) != nil {
		return login, errWrongURL
	}

	return login, nil
}

func secretsError(err error) error {
	return tryAgain("signed file URLs require a majority of the silos: " + wire.WithoutFate(err.Error()))
}

// serveSignedURL answers a request for the signed URL of a file that the rules let the caller read.
func (c *caller) serveSignedURL(ctx context.Context, w http.ResponseWriter, host seam.Host, file wire.ID, escapedName string) error {
	name, err := url.PathUnescape(escapedName)
	if err != nil || utf8.RuneCountInString(name) > maxFileName {
		return front.Wrong(nameHeader, "the file name must be percent-encoded, and have at most %d characters", maxFileName)
	}

	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()

	if _, err := host.Stat(ctx, file); err != nil {
		return err
	}

	secrets := c.Secrets()
	if secrets == nil {
		return tryAgain("the silo does not serve")
	}

	login := newSignedLogin(c.apiSession, time.Now().Add(c.AddressTime))
	login.Filename = name
	key, err := secrets.Key(ctx)
	if err == nil {
		login.Epoch, err = secrets.Epoch(ctx, string(login.Principal))
	}

	if err != nil {
		return secretsError(err)
	}

	// Revoke ends the API session before it changes the epoch. So a login that was checked before a Revoke never gets the new epoch.
	if apiSessionCtx := c.apiSession.Context(); apiSessionCtx.Err() != nil {
		return explainEnd(apiSessionCtx)
	}

	signature, err := login.seal(key, file)
	if err != nil {
		return err
	}
	if len(signature) > maxSignature {
		return front.Refuse(front.TooLarge, "the claims of the login do not fit into a signed URL. Download the file, or give the user fewer roles")
	}

	query := url.Values{signatureParameter: {signature}}
	segment := url.PathEscape(file.Key())
	if segment == "." || segment == ".." || segment == "-" { // URL normalization removes "." and "..", and "-" means that the key is in the query parameter.
		query.Set("key", segment)
		segment = "-"
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(struct { // A write error cannot be reported to the client.
		Path      string  `json:"path"`
		ExpiresIn float64 `json:"expiresIn"`
	}{"/files/" + strings.TrimPrefix(file.Kind(), seam.Prefix) + "/" + segment + "?" + query.Encode(), c.AddressTime.Seconds()})

	return nil
}

// serveSignedFile answers a request that has a signature. It never calls the login function.
func (h *handler) serveSignedFile(w http.ResponseWriter, r *http.Request, rt *route) error {
	if err := h.routeFile(r, rt); err != nil {
		return err
	}

	secrets := h.Secrets()
	if secrets == nil {
		return tryAgain("the silo does not serve")
	}

	ctx, end := context.WithCancelCause(r.Context())
	defer end(nil)

	lookupCtx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()

	key, err := secrets.Key(lookupCtx)
	if err != nil {
		return secretsError(err)
	}

	signed, err := unseal(key, r.URL.Query().Get(signatureParameter), wire.NewID(rt.Name, rt.Key))
	if err != nil {
		return err
	}
	if !time.Now().Before(signed.Expires) {
		return errExpiredURL
	}

	// Subscribe before the epoch is read, so that no Revoke falls between the two steps.
	principal := string(signed.Principal)
	stop := secrets.OnRevoke(principal, func(isCertain bool) {
		if isCertain {
			end(errRevokedURL)
		} else {
			end(tryAgain("the silo may have missed a revocation"))
		}
	})
	defer stop()

	switch epoch, err := secrets.Epoch(lookupCtx, principal); {
	case err != nil:
		return secretsError(err)
	case !bytes.Equal(epoch, signed.Epoch):
		return errRevokedURL
	}

	v, done, err := h.apiSessionAs(r, logins.Note{Principal: principal, Claims: signed.claims()})
	if err != nil {
		return err
	}
	defer done()

	r = r.Clone(ctx)
	r.Header.Set(nameHeader, url.PathEscape(signed.Filename))
	return h.newCaller(v).serveFile(w, r, rt)
}

type knownLoginKey struct{}

// apiSessionAs returns the API session of a principal whose login needs no check.
func (h *handler) apiSessionAs(r *http.Request, login logins.Note) (_ *gateway.Visitor, done func(), _ error) {
	return h.withoutLogin.Visit(r.WithContext(context.WithValue(r.Context(), knownLoginKey{}, login)))
}

// knownLogin is the login function of handler.withoutLogin.
func knownLogin(r *http.Request) (string, error) {
	login := r.Context().Value(knownLoginKey{}).(logins.Note)
	logins.Tell(r.Context(), login) // passes the login's claims to the caller of the login function
	return login.Principal, nil
}

// apiSessionFor returns the API session of a request. A request that reads a public store without a login gets the API session of
// the empty principal.
func (h *handler) apiSessionFor(r *http.Request) (_ *gateway.Visitor, done func(), _ error) {
	v, done, err := h.authenticator.Visit(r)
	if refused, ok := errors.AsType[*session.Refused](err); ok && refused.Reason == session.Denied && h.readsPublicFile(r) {
		return h.apiSessionAs(r, logins.Note{})
	}
	return v, done, err
}

// readsPublicFile reports whether a request reads a file of a public store. It returns false for a request with a token, because
// its client must learn that the token is refused.
func (h *handler) readsPublicFile(r *http.Request) bool {
	var rt route
	_, _, isFile := splitFilePath(r)
	return isFile && r.Header.Get("Authorization") == "" && h.routeFile(r, &rt) == nil && !writesFile(&rt) && h.public[rt.Name]
}
