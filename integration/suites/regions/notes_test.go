package regions

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/suites/regions/builds/base"
	"github.com/martinelli-go/martinelli/integration/suites/regions/builds/cents"
)

// All regions of a test have one release and one clock. A relay that has the secret makes them seem to differ. It proves and seals
// as release 0.4 does.

const regionHeader = "Martinelli-Region"

// signed returns the HMAC of a request's header, for a purpose.
func signed(greeting url.Values, purpose ...string) []byte {
	mac := hmac.New(sha256.New, []byte(secret))
	for _, text := range append(purpose, greeting.Get("from"), greeting.Get("time"), greeting.Get("nonce"), greeting.Get("sum")) {
		mac.Write(append(binary.AppendUvarint(nil, uint64(len(text))), text...))
	}
	return mac.Sum(nil)
}

// relayed passes the streams that a region opens through a relay, which may change each request's nonce and each frame.
func relayed(changeNonce func(string) string, changeFrame func([]byte) []byte) func(*silo.Config) {
	return func(c *silo.Config) {
		inner := c.Region.Transport
		c.Region.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
			asked := must(url.ParseQuery(r.Header.Get(regionHeader)))
			passed := must(url.ParseQuery(r.Header.Get(regionHeader)))
			passed.Set("nonce", changeNonce(asked.Get("nonce")))
			passed.Set("proof", hex.EncodeToString(signed(passed, "request")))
			r.Header.Set(regionHeader, passed.Encode())
			answer, err := inner.RoundTrip(r)
			if err != nil || answer.StatusCode != http.StatusOK {
				return answer, err
			}

			nonce := must(url.ParseQuery(answer.Header.Get(regionHeader))).Get("nonce")
			key := func(greeting url.Values) cipher.AEAD {
				return must(cipher.NewGCM(must(aes.NewCipher(signed(greeting, "frames", nonce)))))
			}
			answer.Body = &relayedBody{ReadCloser: answer.Body, from: key(passed), to: key(asked), change: changeFrame}

			return answer, nil
		})
	}
}

type relayedBody struct {
	io.ReadCloser
	from, to cipher.AEAD
	change   func([]byte) []byte
	frames   uint64
	unread   []byte
}

func (b *relayedBody) Read(to []byte) (int, error) {
	if len(b.unread) == 0 {
		var size uint32
		if err := binary.Read(b.ReadCloser, binary.BigEndian, &size); err != nil {
			return 0, err
		}

		sealed := make([]byte, size)
		if _, err := io.ReadFull(b.ReadCloser, sealed); err != nil {
			return 0, err
		}

		b.frames++
		nonce := binary.BigEndian.AppendUint64(make([]byte, 4), b.frames)
		sealed = b.to.Seal(nil, nonce, b.change(must(b.from.Open(nil, nonce, sealed, nil))), nil)
		b.unread = append(binary.BigEndian.AppendUint32(nil, uint32(len(sealed))), sealed...)
	}

	n := copy(to, b.unread)
	b.unread = b.unread[n:]
	return n, nil
}

// hearsClocks makes the clocks of the other regions seem ahead, by some nanoseconds.
func hearsClocks(ahead func() int64) func(*silo.Config) {
	const statusNote = "\x00\x01"
	return relayed(strings.Clone, func(frame []byte) []byte {
		text, isStatus := strings.CutPrefix(string(frame), statusNote)
		if !isStatus {
			return frame
		}

		var status map[string]json.RawMessage
		var clock time.Time
		must(0, json.Unmarshal([]byte(text), &status))
		must(0, json.Unmarshal(status["clock"], &clock))
		status["clock"] = must(json.Marshal(clock.Add(time.Duration(ahead()))))

		return append([]byte(statusNote), must(json.Marshal(status))...)
	})
}

func TestClockSkewIsAWarningInBothRegions(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		var skew atomic.Int64 // the clock of us is ahead
		skew.Store(int64(1900 * time.Millisecond))
		eu := w.start("eu", 1, hearsClocks(skew.Load))
		us := w.start("us", 2, hearsClocks(func() int64 { return -skew.Load() }))
		time.Sleep(30 * time.Second)
		require.NotContains(t, w.logged(), "its clock")

		skew.Store(int64(3 * time.Second))
		eu.awaitWarning("us: its clock is ahead of this region's. They differ by at least 3.0 s")
		us.awaitWarning("eu: its clock is behind this region's")
		require.NoError(t, Total.On(us).Add(w.ctx, 1))
		w.awaitTotal(1, eu)

		skew.Store(0)
		eu.awaitHealth()
		us.awaitHealth()
	})
}

// Release 0.4 has no options, and refuses a note. So a request without options is both a caller of that release, and what
// a sender of that release makes of any request.
func TestNothingIsKnownOfARegionThatSendsNoSchemas(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		var rolledBack, noted atomic.Bool
		eu := w.start("eu", 1, withBuild(cents.Grains()), relayed(func(nonce string) string {
			if rolledBack.Load() {
				nonce, _, _ = strings.Cut(nonce, ".")
			}
			return nonce
		}, func(frame []byte) []byte {
			if frame[0] == 0 {
				noted.Store(true)
			}
			return frame
		}))

		us := w.start("us", 1, withBuild(base.Grains()))
		require.NoError(t, Total.On(us).Add(w.ctx, 1))
		w.awaitTotal(1, eu)
		require.ErrorAs(t, tag(w.ctx, eu.silos[0]), new(*variable.NotEverywhere))

		us.stop(0)
		rolledBack.Store(true)
		require.True(t, noted.Swap(false))
		require.NoError(t, us.restart(0, withBuild(cents.Grains())))
		require.NoError(t, Total.On(us.silos[0]).Add(w.ctx, 1))
		w.awaitTotal(2, eu)
		require.NoError(t, tag(w.ctx, eu.silos[0]), "a refusal by the schema from before the rollback would never end")
		require.False(t, noted.Load())
	})
}
