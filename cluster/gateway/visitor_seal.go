package gateway

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The cursor with which a client asks for the next page of a view is a row of that view, which may have fields that JSON leaves
// out. Package front asks the API session to seal (encrypt and authenticate) such rows, with a secret of the cluster.

// Seal implements front.Sealer. The nonce is a keyed hash of the row, so a page that has not changed keeps the same cursor.
func (v *Visitor) Seal(view string, row []byte) ([]byte, error) {
	aead, nonceKey, err := v.sealingKeys()
	if err != nil {
		return nil, err
	}

	mac := hmac.New(sha256.New, nonceKey)
	mac.Write(append(wire.AppendText(nil, view), row...))
	nonce := mac.Sum(nil)[:aead.NonceSize()]

	return aead.Seal(nonce, nonce, row, []byte(view)), nil
}

// Unseal implements front.Sealer.
func (v *Visitor) Unseal(view string, sealed []byte) (row []byte, ok bool, err error) {
	aead, _, err := v.sealingKeys()
	if err != nil || len(sealed) < aead.NonceSize() {
		return nil, false, err
	}

	row, err = aead.Open(nil, sealed[:aead.NonceSize()], sealed[aead.NonceSize():], []byte(view))
	return row, err == nil, nil
}

func (v *Visitor) sealingKeys() (_ cipher.AEAD, nonceKey []byte, _ error) {
	secret, err := v.host.Keys.Secret(v.Context())
	if err != nil {
		return nil, nil, fmt.Errorf("the silo has no key for pages yet: %s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	block, err := aes.NewCipher(secret[:32])
	if err != nil {
		return nil, nil, err
	}

	aead, err := cipher.NewGCM(block)
	return aead, secret[32:], err
}
