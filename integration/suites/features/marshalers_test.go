package features

import (
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

const huge = "-123456789012345678901234567890"

func invoice() Invoice {
	total, _ := new(big.Int).SetString(huge, 10)
	address := netip.MustParseAddr("2001:db8::1")

	return Invoice{
		Total: total, Rate: *big.NewRat(1, 3), From: []netip.Addr{address, {}}, Pair: [2]netip.Addr{1: address},
		Parts: map[string]*big.Int{"none": nil, "some": big.NewInt(7)}, Link: &url.URL{Scheme: "https", Host: "example.com"},
		Token: NewToken("a"), Tokens: []Token{{}, NewToken("b")}, Host: Host{address, "web"}, Code: Code{7},
	}
}

const invoiceJSON = `{
	"total": "` + huge + `", "rate": "1/3", "from": ["2001:db8::1", ""], "pair": ["", "2001:db8::1"],
	"parts": {"none": null, "some": "7"}, "link": "aHR0cHM6Ly9leGFtcGxlLmNvbQ==",
	"token": "AWE=", "tokens": ["", "AWI="], "host": {"addr": "2001:db8::1", "name": "web"}, "code": {"number": 7}
}`

func TestTypesThatEncodeThemselvesAreSentAndStored(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		for _, c := range w.callers() {
			require.Equal(t, invoice(), must(GetTill(c, "a").Echo(w.ctx, invoice())))
		}

		require.NoError(t, GetTill(w, "a").Book(w.ctx, invoice()))
		w.Advance(time.Minute)
		w.crashAll()
		require.Equal(t, invoice(), must(GetTill(w, "a").Kept(w.ctx)))

		kept := w.record("features.Till", "a", "kept")
		require.JSONEq(t, invoiceJSON, string(kept.Value))
		require.NoError(t, w.put(kept, "copy"))
		require.Equal(t, invoice(), must(GetTill(w, "copy").Kept(w.ctx)))

		kept.Value = []byte(strings.Replace(invoiceJSON, "1/3", "a third", 1))
		require.ErrorContains(t, w.put(kept, "copy"), "Invoice.Rate")
	})
}

// shopspring/decimal could not read the binary form of its zero value (issue 254), and gob turns a pointer to zero into nil
// (golang/go, issue 23498).
func TestZeroValuesOfTypesThatEncodeThemselves(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		for _, c := range w.callers() {
			got := must(GetTill(c, "a").Echo(w.ctx, Invoice{Total: new(big.Int)}))

			require.Equal(t, "0", got.Total.String())
			require.Zero(t, got.Rate.Sign())
			require.Zero(t, got.Token)
			require.Nil(t, got.Link)
		}
	})
}

// A big.Int that is copied by assignment shares its digits with the original.
func TestTypesThatEncodeThemselvesAreCopied(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		for i, c := range w.callers() {
			till := GetTill(c, "a")
			n := big.NewInt(10)

			sum := must(till.Add(w.ctx, n, false))
			require.EqualValues(t, 10*(i+1), sum.Int64())
			sum.SetInt64(-1)

			_, err := till.Add(w.ctx, n, true)
			require.ErrorIs(t, err, ErrAbort)
			require.EqualValues(t, 10, n.Int64())
		}
	})
}

func TestAValueThatCannotBeEncodedFailsItsCall(t *testing.T) {
	run(t, graintest.Config{MaxMessage: 64 << 10}, func(t *testing.T, w *world) {
		for _, c := range w.callers() {
			till := GetTill(c, "a")

			_, err := till.Echo(w.ctx, Invoice{Token: NewToken("spoiled")})
			require.ErrorIs(t, err, ErrSpoiled)
			require.ErrorIs(t, err, grains.ErrNotExecuted)

			_, err = till.Issue(w.ctx, "spoiled")
			require.ErrorIs(t, err, ErrSpoiled)
			require.NotErrorIs(t, err, grains.ErrNotExecuted)

			_, err = till.Echo(w.ctx, Invoice{Token: NewToken(strings.Repeat("x", 65<<10))})
			require.ErrorIs(t, err, grains.ErrTooLarge)
		}

		till := GetTill(w, "a")
		require.NoError(t, till.Keep(w.ctx, invoice()))
		require.ErrorIs(t, till.Spoil(w.ctx), grains.ErrPanic)
		w.crashAll()
		require.Equal(t, invoice(), must(till.Kept(w.ctx)))
	})
}

func TestTypesThatEncodeThemselvesInJSON(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		for i := range silos {
			send := func(method, invoice string) *httptest.ResponseRecorder {
				return w.post(i, "features.Till/a/"+method, `{"i": `+invoice+`}`)
			}

			require.JSONEq(t, invoiceJSON, send("Echo", invoiceJSON).Body.String())
			require.Contains(t, send("Senders", invoiceJSON).Body.String(), `"2001:db8::1"`)
			require.Equal(t, http.StatusAccepted, send("Drop", invoiceJSON).Code)

			for _, method := range []string{"Echo", "Book", "Drop", "Senders"} {
				for wrong, field := range map[string]string{`{"total": "12,5"}`: "Total", `{"token": "AQ=="}`: "panicked", `{"total": 12}`: "total"} {
					response := send(method, wrong)
					require.Equal(t, http.StatusBadRequest, response.Code, "%s of %s: %s", method, wrong, response.Body)
					require.Contains(t, response.Body.String(), field)
					require.Contains(t, response.Body.String(), `"fate":"not-run"`)
				}
			}
		}
	})
}

// A netip.Prefix with too many bits writes "invalid Prefix", which it cannot read.
func TestWhatATypeCannotReadIsNeitherSentNorStored(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		address := netip.MustParseAddr("192.0.2.0")
		for _, c := range w.callers() {
			_, err := GetTill(c, "a").Allowed(w.ctx, netip.PrefixFrom(address, 99))
			require.ErrorIs(t, err, grains.ErrNotExecuted)
			require.ErrorContains(t, err, "netip.Prefix cannot be encoded")
		}

		till := GetTill(w, "a")
		require.NoError(t, till.Allow(w.ctx, address, 24))
		require.ErrorIs(t, till.Allow(w.ctx, address, 99), grains.ErrPanic)

		w.crashAll()
		require.True(t, must(till.Allowed(w.ctx, netip.PrefixFrom(address, 24))))
	})
}

func TestTheExponentOfANumberIsLimited(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		echo := func(invoice string) *httptest.ResponseRecorder {
			return w.post(0, "features.Till/a/Echo", `{"i": `+invoice+`}`)
		}

		for _, rate := range []string{"1e1000", "1E+999999", "1e-0001000", "1e1_000", "0x1p9999"} {
			response := echo(`{"rate": "` + rate + `"}`)
			require.Equal(t, http.StatusBadRequest, response.Code, rate)
			require.Contains(t, response.Body.String(), "exponent")
		}

		require.Contains(t, echo(`{"rate": "1e+0999"}`).Body.String(), `"1`+strings.Repeat("0", 999)+`"`)

		// A type that is not a number has no such limit.
		link := Invoice{Link: &url.URL{Path: "1e999999"}}
		require.Equal(t, link.Link, must(GetTill(w, "a").Echo(w.ctx, link)).Link)
	})
}
