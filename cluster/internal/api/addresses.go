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

// An element such as <video> cannot send a token. So GET /addresses/{store}/{key} returns the path of a file with a signature, which
// stands in for the caller's login in a GET or a HEAD of that file, and nowhere else. Rules and quotas then apply as to any request.
//
// The signature is a reader, encrypted and authenticated together with the file's store and key. Silos store nothing for it, and it
// reveals nothing of the user to logs and proxies. It ends at its expiry, and when Revoke changes the epoch of its principal.

const (
	signatureParameter = "martinelli-signature"
	defaultAddressTime = 10 * time.Minute
	// maxSignature keeps an address within the 8 KiB that proxies commonly allow for a request's first line, beside the longest key.
	maxSignature = 4 << 10
	// saltBytes is the length of the random beginning of a signature, from which its own key is derived.
	saltBytes = 16
	// nameHeader has the file name of downloads, in percent-encoding. An address keeps it, and passes it on to package files/internal/host.
	// It is a header because release 0.5 ignores those that it does not know, and refuses such parameters.
	nameHeader = "Martinelli-File-Name"
	// maxName is the most characters of that name.
	maxName = 255
)

var (
	addressEnded = front.Class{Name: "AddressEnded", Status: http.StatusForbidden}

	errWrongAddress   = front.Refuse(addressEnded, "the signature is not of this file or this cluster. Ask for a new address")
	errExpiredAddress = front.Refuse(addressEnded, "the address has expired. Ask for a new one")
	errRevokedAddress = front.Refuse(addressEnded, "the address was revoked. Ask for a new one")
)

// Secrets is what addresses need of a silo: see cluster/silo/internal/edges. All silos of a cluster give the same answers.
type Secrets interface {
	Key(ctx context.Context) ([]byte, error)
	// Epoch changes when the principal is revoked. It requires a majority.
	Epoch(ctx context.Context, principal string) ([]byte, error)
	// OnRevoke calls end before a Revoke of the principal returns, until stop is called.
	OnRevoke(principal string, end func()) (stop func())
}

// reader is whom an address stands for. Silos of different releases read each other's, so keep the names of the fields.
type reader struct {
	Principal []byte    `json:"p"` // It need not be UTF-8, and neither need the claims.
	Claims    [][]byte  `json:"c"` // the name, the e-mail address and the roles; empty for a login without claims
	Epoch     []byte    `json:"e"`
	Expires   time.Time `json:"x"`
	Filename  string    `json:"f,omitempty"`
}

func readerOf(v *gateway.Visitor, expires time.Time) reader {
	r := reader{Principal: []byte(v.Identity().Principal), Expires: expires.UTC()}
	if c := v.Claims(); c != nil {
		for _, text := range append([]string{c.Name, c.Email}, c.Roles...) {
			r.Claims = append(r.Claims, []byte(text))
		}
	}

	return r
}

func (r reader) claims() *wire.Claims {
	if len(r.Claims) < 2 {
		return nil
	}

	c := &wire.Claims{Name: string(r.Claims[0]), Email: string(r.Claims[1])}
	for _, role := range r.Claims[2:] {
		c.Roles = append(c.Roles, string(role))
	}

	return c
}

// cipherOf returns the cipher of one signature. Each has its own key, so there is no limit on how many a cluster may make.
func cipherOf(key, salt []byte) (cipher.AEAD, error) {
	own, err := hkdf.Key(sha256.New, key, salt, "", 32)
	if err != nil {
		return nil, err
	}

	block, err := aes.NewCipher(own)
	if err != nil {
		return nil, err
	}

	return cipher.NewGCMWithRandomNonce(block)
}

func signedPart(file wire.ID) []byte { return append(wire.AppendText(nil, file.Kind()), file.Key()...) }

func (r reader) seal(key []byte, file wire.ID) (string, error) {
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // It cannot fail.
	aead, err := cipherOf(key, salt)
	if err != nil {
		return "", err
	}

	plain, err := json.Marshal(r)
	return base64.RawURLEncoding.EncodeToString(aead.Seal(salt, nil, plain, signedPart(file))), err
}

func unseal(key []byte, signature string, file wire.ID) (r reader, _ error) {
	sealed, err := base64.RawURLEncoding.DecodeString(signature)
	if err != nil || len(sealed) < saltBytes || len(signature) > maxSignature {
		return r, errWrongAddress
	}

	aead, err := cipherOf(key, sealed[:saltBytes])
	if err != nil {
		return r, err
	}

	plain, err := aead.Open(nil, nil, sealed[saltBytes:], signedPart(file))
	if err != nil || json.Unmarshal(plain, &r) != nil {
		return r, errWrongAddress
	}

	return r, nil
}

func noSecrets(err error) error {
	return tryAgain("the addresses of files require a majority of the silos: " + wire.WithoutFate(err.Error()))
}

// address answers a request for the address of a file that the rules let the caller read.
func (c *caller) address(ctx context.Context, w http.ResponseWriter, host seam.Host, file wire.ID, escapedName string) error {
	name, err := url.PathUnescape(escapedName)
	if err != nil || utf8.RuneCountInString(name) > maxName {
		return front.Wrong(nameHeader, "the file name must be percent-encoded, and have at most %d characters", maxName)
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

	r := readerOf(c.visitor, time.Now().Add(c.AddressTime))
	r.Filename = name
	key, err := secrets.Key(ctx)
	if err == nil {
		r.Epoch, err = secrets.Epoch(ctx, string(r.Principal))
	}

	if err != nil {
		return noSecrets(err)
	}

	// Revoke ends the visitor before it changes the epoch. So a login that was checked before a Revoke never gets the new epoch.
	if visit := c.visitor.Context(); visit.Err() != nil {
		return whyEnded(visit)
	}

	signature, err := r.seal(key, file)
	if err != nil {
		return err
	}
	if len(signature) > maxSignature {
		return front.Refuse(front.TooLarge, "the claims of the login do not fit into an address. Download the file, or give the user fewer roles")
	}

	query := url.Values{signatureParameter: {signature}}
	last := url.PathEscape(file.Key())
	if last == "." || last == ".." || last == "-" { // URLs lose the first two, and the third stands for the parameter.
		query.Set("key", last)
		last = "-"
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(struct { // Nobody is left to tell.
		Path      string  `json:"path"`
		ExpiresIn float64 `json:"expiresIn"`
	}{"/files/" + strings.TrimPrefix(file.Kind(), seam.Prefix) + "/" + last + "?" + query.Encode(), c.AddressTime.Seconds()})

	return nil
}

// fileByAddress answers a request that has a signature. It never asks the function who.
func (h *handler) fileByAddress(w http.ResponseWriter, r *http.Request, to *route) error {
	if err := h.routeFile(r, to); err != nil {
		return err
	}

	secrets := h.Secrets()
	if secrets == nil {
		return tryAgain("the silo does not serve")
	}

	ctx, end := context.WithCancelCause(r.Context())
	defer end(nil)

	asking, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()

	key, err := secrets.Key(asking)
	if err != nil {
		return noSecrets(err)
	}

	signed, err := unseal(key, r.URL.Query().Get(signatureParameter), wire.NewID(to.Name, to.Key))
	if err != nil {
		return err
	}
	if !time.Now().Before(signed.Expires) {
		return errExpiredAddress
	}

	principal := string(signed.Principal)
	defer secrets.OnRevoke(principal, func() { end(errRevokedAddress) })() // first, so that no Revoke falls between the two

	switch epoch, err := secrets.Epoch(asking, principal); {
	case err != nil:
		return noSecrets(err)
	case !bytes.Equal(epoch, signed.Epoch):
		return errRevokedAddress
	}

	v, done, err := h.visitAs(r, logins.Note{Principal: principal, Claims: signed.claims()})
	if err != nil {
		return err
	}
	defer done()

	r = r.Clone(ctx)
	r.Header.Set(nameHeader, url.PathEscape(signed.Filename))
	return h.caller(v).serveFile(w, r, to)
}

type knownLoginKey struct{}

// visitAs returns the visitor of a principal whose login needs no check.
func (h *handler) visitAs(r *http.Request, login logins.Note) (_ *gateway.Visitor, done func(), _ error) {
	return h.withoutLogin.Visit(r.WithContext(context.WithValue(r.Context(), knownLoginKey{}, login)))
}

// knownLogin is the function who of handler.withoutLogin.
func knownLogin(r *http.Request) (string, error) {
	login := r.Context().Value(knownLoginKey{}).(logins.Note)
	logins.Tell(r.Context(), login)
	return login.Principal, nil
}

// visit returns the visitor of a request. One that reads a public store without a login gets that of the empty principal.
func (h *handler) visit(r *http.Request) (_ *gateway.Visitor, done func(), _ error) {
	v, done, err := h.reception.Visit(r)
	if refused, ok := errors.AsType[*session.Refused](err); ok && refused.Reason == session.Denied && h.readsPublicFile(r) {
		return h.visitAs(r, logins.Note{})
	}
	return v, done, err
}

// readsPublicFile is false for a request with a token, whose client must learn that the token is refused.
func (h *handler) readsPublicFile(r *http.Request) bool {
	var to route
	_, _, isFile := fileOf(r)
	return isFile && r.Header.Get("Authorization") == "" && h.routeFile(r, &to) == nil && !writesFile(&to) && h.public[to.Name]
}
