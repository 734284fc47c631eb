package regions

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/region"
)

// A stream is one POST. The caller is the region that makes the request, and the sender is the region that answers with frames.
// Neither end sends a secret, and neither relies on the proxies between them.
//
// The request's HTTP header Martinelli-Region has the form of a URL's query: from (the caller's region), time (seconds since
// 1970), nonce, sum (the SHA-256 of the body), and a proof for each secret of the caller. A proof is an HMAC-SHA256 of the other
// values. So the sender refuses an unauthenticated caller before it reads the body. Sums and proofs are hexadecimal. The nonce is
// followed by the caller's options, each after a dot. Release 0.4 treats them as part of the nonce, so the proofs cover them in
// all releases.
//
// The same header in the response has the values secret (the index of the proof that matched, from 0) and nonce. The body
// consists of frames. Each frame is prefixed with its length in four bytes, big-endian, and is encrypted with AES-256-GCM, with
// its sequence number as the nonce. The key is an HMAC of the values of both headers. So only a sender with the secret can create
// frames, and no frame can be changed, reordered or dropped unnoticed. An attacker who replays a request cannot read the frames.

const (
	header = "Martinelli-Region"
	// MostSecrets is how many secrets a region may have at once.
	MostSecrets = 4
	// maxHeaderBytes bounds the value of the header, in bytes.
	maxHeaderBytes = 1 << 10
	// clockTolerance is how far the time in a request may differ from the local clock.
	clockTolerance = 15 * time.Minute
	// wantsControl is the option by which a caller announces that it reads control messages: see control_messages.go.
	wantsControl = "notes"
)

var (
	errNoSecret = errors.New("the caller has no secret of this region")
	errClock    = fmt.Errorf("the clocks of the two regions differ by more than %v", clockTolerance)
	errForged   = errors.New("the answer does not prove a secret of this region")
)

// handshake holds the values in the header of a request.
type handshake struct{ from, time, nonce, sum string }

func newHandshake(from string, body []byte, options ...string) handshake {
	nonce := strings.Join(append([]string{rand.Text()}, options...), ".")
	return handshake{from, strconv.FormatInt(time.Now().Unix(), 10), nonce, sumOf(body)}
}

func (h handshake) has(option string) bool {
	return slices.Contains(strings.Split(h.nonce, ".")[1:], option)
}

func sumOf(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:])
}

// sign returns an HMAC of the handshake and of strings that state its purpose.
func (h handshake) sign(secret string, purpose ...string) []byte {
	mac := hmac.New(sha256.New, []byte(secret))
	for _, text := range append(purpose, h.from, h.time, h.nonce, h.sum) {
		mac.Write(append(binary.AppendUvarint(nil, uint64(len(text))), text...))
	}
	return mac.Sum(nil)
}

func (h handshake) proof(secret string) string { return hex.EncodeToString(h.sign(secret, "request")) }

// header returns the value of a request's header.
func (h handshake) header(secrets []string) string {
	values := url.Values{"from": {h.from}, "time": {h.time}, "nonce": {h.nonce}, "sum": {h.sum}}
	for _, secret := range secrets {
		values.Add("proof", h.proof(secret))
	}
	return values.Encode()
}

// admit checks the header of a request. It returns the header of the response, and the cipher that encrypts its frames.
func admit(text string, secrets []string) (h handshake, responseHeader string, _ *frameCipher, _ error) {
	if len(text) > maxHeaderBytes {
		return h, "", nil, errNoSecret
	}

	values, _ := url.ParseQuery(text) // on a parse error, the missing values make the proof fail
	h = handshake{values.Get("from"), values.Get("time"), values.Get("nonce"), values.Get("sum")}
	for _, secret := range secrets {
		want := []byte(h.proof(secret))
		i := slices.IndexFunc(values["proof"], func(proof string) bool { return hmac.Equal([]byte(proof), want) })
		if i < 0 {
			continue
		}
		if seconds, _ := strconv.ParseInt(h.time, 10, 64); time.Since(time.Unix(seconds, 0)).Abs() > clockTolerance {
			return h, "", nil, errClock
		}

		nonce := rand.Text()
		return h, url.Values{"secret": {strconv.Itoa(i)}, "nonce": {nonce}}.Encode(), h.frames(secret, nonce), nil
	}

	return h, "", nil, errNoSecret
}

// parseResponse parses the header of the response, and returns the cipher that decrypts its frames.
func (h handshake) parseResponse(text string, secrets []string) (*frameCipher, error) {
	values, _ := url.ParseQuery(text)
	i, err := strconv.Atoi(values.Get("secret"))
	if err != nil || i < 0 || i >= len(secrets) || values.Get("nonce") == "" {
		return nil, errForged
	}

	return h.frames(secrets[i], values.Get("nonce")), nil
}

// frameCipher encrypts (seals) or decrypts (opens) the frames of one stream, in order.
type frameCipher struct {
	cipher cipher.AEAD
	count  uint64
}

func (h handshake) frames(secret, nonce string) *frameCipher {
	block, _ := aes.NewCipher(h.sign(secret, "frames", nonce)) // the key has a valid length
	gcm, _ := cipher.NewGCM(block)
	return &frameCipher{cipher: gcm}
}

func (f *frameCipher) nextNonce() []byte {
	f.count++
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), f.count)
}

// seal appends a sealed frame to b.
func (f *frameCipher) seal(b, frame []byte) []byte {
	size := len(frame) + f.cipher.Overhead()
	return f.cipher.Seal(binary.BigEndian.AppendUint32(slices.Grow(b, 4+size), uint32(size)), f.nextNonce(), frame, nil)
}

// read reads and decrypts the next frame. It returns io.EOF if the stream ends between two frames.
func (f *frameCipher) read(r io.Reader) ([]byte, error) {
	var length [4]byte
	if _, err := io.ReadFull(r, length[:]); err != nil {
		return nil, err
	}

	size := binary.BigEndian.Uint32(length[:])
	if size > uint32(region.MaxFrame+f.cipher.Overhead()) {
		return nil, errForged
	}

	sealed := make([]byte, size)
	if _, err := io.ReadFull(r, sealed); err != nil {
		return nil, err
	}

	frame, err := f.cipher.Open(sealed[:0], f.nextNonce(), sealed, nil)
	if err != nil {
		return nil, errForged
	}

	return frame, nil
}
