package logintest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/go-jose/go-jose/v4"
)

// must panics on an error. It is for calls that fail only with a key or a value that this package never creates.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func idOf(key *ecdsa.PrivateKey) string {
	return base64.RawURLEncoding.EncodeToString(must((&jose.JSONWebKey{Key: key}).Thumbprint(crypto.SHA256)))
}

// loadKey returns the key in a file, and creates the file if there is none. Without a name it returns a new key.
func loadKey(name string) (*ecdsa.PrivateKey, error) {
	if name == "" {
		return newKey(), nil
	}

	stored, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		key := newKey()
		return key, os.WriteFile(name, must(json.Marshal(jose.JSONWebKey{Key: key})), 0o600)
	}

	if err != nil {
		return nil, err
	}

	var read jose.JSONWebKey
	err = read.UnmarshalJSON(stored)
	key, ok := read.Key.(*ecdsa.PrivateKey)
	if err != nil || !ok || key.Curve != elliptic.P256() {
		return nil, fmt.Errorf("%s has no key of this provider. Delete it, and sign in again", name)
	}

	return key, nil
}

// sign returns the JSON of a value as a compact JWS.
func sign(key jose.SigningKey, value any) string {
	signer := must(jose.NewSigner(key, nil))
	return must(must(signer.Sign(must(json.Marshal(value)))).CompactSerialize())
}
