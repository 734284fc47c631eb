package grant

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Scheme provides the cryptographic primitives. Simulators use a cheap model of them.
type Scheme interface {
	// Keys derives a key pair from 32 random bytes.
	Keys(seed []byte) (secret, public []byte)
	Sign(secret, message []byte) []byte
	// Verify must accept a key and a signature of any length.
	Verify(public, message, signature []byte) bool
	Hash(message []byte) [32]byte
}

// The sizes of a seed or a public key, and of a signature.
const KeySize, SignatureSize = 32, 64

// MaxTime limits the lifetime of a certificate and of a grant. The ledger keeps the receipts of changes that are shared with
// friends for the same time. A receipt records how many of a device's changes the ledger has applied or refused.
const MaxTime = 30 * 24 * time.Hour

// Purpose is signed together with each message, so that one type of message cannot be mistaken for another (domain separation).
// Its numeric values are part of the wire format.
type Purpose byte

// The purposes.
const (
	OfCertificate Purpose = iota + 1
	OfGrant
	OfBulletin
	OfStatement
	OfUnit
	OfConnection
)

func (p Purpose) prependTo(body []byte) []byte {
	return slices.Concat([]byte("martinelli-friends/1"), []byte{byte(p)}, body)
}

// The reasons why a signed message is rejected.
var (
	ErrForged  = errors.New("its signature is wrong, or is of another cluster")
	ErrExpired = errors.New("it has expired: connect the device to a silo")
	ErrRevoked = errors.New("it was revoked: connect the device to a silo")
)

// Signer signs with one key.
type Signer struct {
	Scheme
	Secret, Public []byte
}

// NewSigner derives a signer from 32 random bytes.
func NewSigner(s Scheme, seed []byte) Signer {
	secret, public := s.Keys(seed)
	return Signer{s, secret, public}
}

// Seal appends the signature to a body.
func (s Signer) Seal(p Purpose, body []byte) []byte {
	return append(body, s.Sign(s.Secret, p.prependTo(body))...)
}

// Body returns the body of a signed message, without verifying the signature.
func Body(signed []byte) []byte { return signed[:max(0, len(signed)-SignatureSize)] }

// Sealed reports whether a message was signed with the given key, for the purpose p.
func Sealed(s Scheme, public []byte, p Purpose, signed []byte) bool {
	body := Body(signed)
	return s.Verify(public, p.prependTo(body), signed[len(body):])
}

// Certificate binds a device's public key to a principal.
//
//pb:options append=Append decode=DecodeCertificate
type Certificate struct {
	Principal string `pb:"1"`
	Key       []byte `pb:"2"`
	// Serial is the revocation list's serial number when the certificate was issued. A revocation with a greater serial number
	// invalidates the certificate.
	Serial int64 `pb:"3"`
	Until  int64 `pb:"4"`
}

// Scope is one variable or, if Prefix is set, all variables of a family whose keys begin with the key of Variable.
//
//pb:options append=Append decode=DecodeScope
type Scope struct {
	Variable wire.ID `pb:"1=Kind 2=Key"`
	Prefix   bool    `pb:"3"`
}

// Covers reports whether a variable is in the scope.
func (s Scope) Covers(id wire.ID) bool {
	return id == s.Variable || s.Prefix && id.Kind() == s.Variable.Kind() && strings.HasPrefix(id.Key(), s.Variable.Key())
}

// Grant says that a principal may read a scope, and whether it may write it. Serial and Until are as in a Certificate.
//
//pb:options append=Append decode=DecodeGrant
type Grant struct {
	Principal string `pb:"1"`
	Scope     Scope  `pb:"2"`
	Write     bool   `pb:"3"`
	Serial    int64  `pb:"4"`
	Until     int64  `pb:"5"`
}

// Credentials are what a device uses to authenticate itself, and to verify other devices. They are never changed in place.
type Credentials struct {
	Signer
	Authority   []byte // the public key of the cluster
	Certificate []byte // the device's signed certificate
	Bulletin    Bulletin
}

// Principal returns the principal that owns this device.
func (c *Credentials) Principal() string {
	cert, _ := DecodeCertificate(Body(c.Certificate)) // a silo has issued it, so it is well formed
	return cert.Principal
}

// Prove returns a proof of the identity of this end of a connection. binding must be unique to the connection and to this end.
func (c *Credentials) Prove(binding []byte) []byte {
	return slices.Concat(c.Certificate, c.Sign(c.Secret, OfConnection.prependTo(binding)))
}

// Check verifies what Prove has returned at the other end, and returns the certificate in it. It fails if a signature is invalid,
// or if the certificate has expired or is revoked.
func (c *Credentials) Check(proof, binding []byte, now int64) (Certificate, error) {
	signed := slices.Clone(Body(proof))
	if !Sealed(c.Scheme, c.Authority, OfCertificate, signed) {
		return Certificate{}, ErrForged
	}

	cert, err := DecodeCertificate(Body(signed))
	switch {
	case err != nil:
		return Certificate{}, err
	case !c.Verify(cert.Key, OfConnection.prependTo(binding), proof[len(signed):]):
		return Certificate{}, ErrForged
	case now >= cert.Until:
		return Certificate{}, ErrExpired
	case c.Bulletin.Revokes(OfPrincipal(c.Scheme, cert.Principal), cert.Serial):
		return Certificate{}, ErrRevoked
	}

	return cert, nil
}

// Subject is a hash that stands for a principal or a variable in the revocation list. All devices receive that list, so it must not
// contain names.
type Subject uint64

// OfPrincipal returns the subject of a principal.
func OfPrincipal(s Scheme, principal string) Subject { return OfVariable(s, wire.NewID("", principal)) }

// OfVariable returns the subject of a variable.
func OfVariable(s Scheme, id wire.ID) Subject {
	sum := s.Hash(putScope(nil, &Scope{Variable: id}))
	return Subject(binary.BigEndian.Uint64(sum[:]))
}
