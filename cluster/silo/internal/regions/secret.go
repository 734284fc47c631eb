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

// A stream is one POST. Neither end sends a secret, and neither relies on the proxies between them.
//
// The request's header has the form of a URL's query: from (the caller's region), time (seconds since 1970), nonce, sum (the
// SHA-256 of the body), and a proof for each secret of the caller. A proof is an HMAC-SHA256 of the other values. So the sender
// refuses a stranger before it reads the body. Sums and proofs are hexadecimal. The nonce is followed by the caller's options, each
// after a dot. Release 0.4 takes them for a part of the nonce, so the proofs cover them in all releases.
//
// The answer's header has secret (which proof has fitted, from 0) and nonce. The body is frames. Each has its length in four bytes,
// big-endian, and is sealed by AES-256-GCM, with its number as the nonce. The key is an HMAC of both headers' values. So only a
// sender with the secret makes frames, and none can be changed, moved or left out unnoticed. Whoever repeats a request cannot read them.

const (
	header = "Martinelli-Region"
	// MostSecrets is how many secrets a region may have at once.
	MostSecrets = 4
	// mostHeader bounds the value of the header, in bytes.
	mostHeader = 1 << 10
	// clockTolerance is by how much the time of a request may be wrong.
	clockTolerance = 15 * time.Minute
	// wantsNotes is the option of a caller that reads notes: see notes.go.
	wantsNotes = "notes"
)

var (
	errNoSecret = errors.New("the caller has no secret of this region")
	errClock    = fmt.Errorf("the clocks of the two regions differ by more than %v", clockTolerance)
	errForged   = errors.New("the answer does not prove a secret of this region")
)

// greeting is what a request says of itself.
type greeting struct{ from, time, nonce, sum string }

func newGreeting(from string, body []byte, options ...string) greeting {
	nonce := strings.Join(append([]string{rand.Text()}, options...), ".")
	return greeting{from, strconv.FormatInt(time.Now().Unix(), 10), nonce, sumOf(body)}
}

func (g greeting) has(option string) bool {
	return slices.Contains(strings.Split(g.nonce, ".")[1:], option)
}

func sumOf(body []byte) string {
	sum := sha256.Sum256(body)
	return hex.EncodeToString(sum[:])
}

// sign returns an HMAC of the greeting and of some texts that say what it is for.
func (g greeting) sign(secret string, purpose ...string) []byte {
	mac := hmac.New(sha256.New, []byte(secret))
	for _, text := range append(purpose, g.from, g.time, g.nonce, g.sum) {
		mac.Write(append(binary.AppendUvarint(nil, uint64(len(text))), text...))
	}
	return mac.Sum(nil)
}

func (g greeting) proof(secret string) string { return hex.EncodeToString(g.sign(secret, "request")) }

// header returns the value of a request's header.
func (g greeting) header(secrets []string) string {
	values := url.Values{"from": {g.from}, "time": {g.time}, "nonce": {g.nonce}, "sum": {g.sum}}
	for _, secret := range secrets {
		values.Add("proof", g.proof(secret))
	}
	return values.Encode()
}

// admit checks the header of a request. It returns the header of the answer, and what seals its frames.
func admit(text string, secrets []string) (g greeting, answer string, _ *frames, _ error) {
	if len(text) > mostHeader {
		return g, "", nil, errNoSecret
	}

	values, _ := url.ParseQuery(text) // what is missing proves nothing
	g = greeting{values.Get("from"), values.Get("time"), values.Get("nonce"), values.Get("sum")}
	for _, secret := range secrets {
		want := []byte(g.proof(secret))
		i := slices.IndexFunc(values["proof"], func(proof string) bool { return hmac.Equal([]byte(proof), want) })
		if i < 0 {
			continue
		}
		if seconds, _ := strconv.ParseInt(g.time, 10, 64); time.Since(time.Unix(seconds, 0)).Abs() > clockTolerance {
			return g, "", nil, errClock
		}

		nonce := rand.Text()
		return g, url.Values{"secret": {strconv.Itoa(i)}, "nonce": {nonce}}.Encode(), g.frames(secret, nonce), nil
	}

	return g, "", nil, errNoSecret
}

// answered takes the header of the answer, and returns what opens its frames.
func (g greeting) answered(text string, secrets []string) (*frames, error) {
	values, _ := url.ParseQuery(text)
	i, err := strconv.Atoi(values.Get("secret"))
	if err != nil || i < 0 || i >= len(secrets) || values.Get("nonce") == "" {
		return nil, errForged
	}

	return g.frames(secrets[i], values.Get("nonce")), nil
}

// frames seals or opens the frames of one stream, in order.
type frames struct {
	cipher cipher.AEAD
	count  uint64
}

func (g greeting) frames(secret, nonce string) *frames {
	block, _ := aes.NewCipher(g.sign(secret, "frames", nonce)) // the key has a valid length
	gcm, _ := cipher.NewGCM(block)
	return &frames{cipher: gcm}
}

func (f *frames) nextNonce() []byte {
	f.count++
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), f.count)
}

// seal appends a sealed frame to b.
func (f *frames) seal(b, frame []byte) []byte {
	size := len(frame) + f.cipher.Overhead()
	return f.cipher.Seal(binary.BigEndian.AppendUint32(slices.Grow(b, 4+size), uint32(size)), f.nextNonce(), frame, nil)
}

// read returns io.EOF if the stream ends between two frames.
func (f *frames) read(r io.Reader) ([]byte, error) {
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
