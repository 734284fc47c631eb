package grpc

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/integration/suites/lastwriter"
)

// depositWith makes a call with the metadata martinelli-session. It returns the status code, and the metadata of the answer.
func (d handlers) depositWith(tokens ...string) (code, next string) {
	r := httptest.NewRequest(http.MethodPost, "/web.Account/Deposit", strings.NewReader(framed("\x08\x02")))
	r.ProtoMajor = 2
	r.Header = http.Header{"Content-Type": {"application/grpc"}, "Grain-Key": {"ada"}, "Martinelli-Session": tokens}
	answer := httptest.NewRecorder()
	d.rpc.ServeHTTP(answer, r)
	result := answer.Result()

	// A call that is refused before its message was read has its status among the headers.
	return result.Header.Get("Grpc-Status") + result.Trailer.Get("Grpc-Status"), result.Header.Get("Martinelli-Session")
}

func TestGRPCCarriesSessionTokens(t *testing.T) {
	t.Parallel()
	const ok, invalid, aborted, unavailable = "0", "3", "10", "14"
	synctest.Test(t, func(t *testing.T) {
		titles := slices.DeleteFunc(lastwriter.Shared(), func(k grains.Kind) bool { return k.Name() != lastwriter.Titles.Name })
		kinds := slices.Concat(web.Grains(), titles)
		r := graintest.StartRegions(t, graintest.Config{Grains: kinds}, "eu", "us")
		eu := handlersOf(t, r.Region("eu").Silo(0), kinds)
		us := handlersOf(t, r.Region("us").Silo(0), kinds)
		write := func(value string) (token string) {
			require.NoError(t, lastwriter.Titles.At(r.Region("eu"), "form").Set(t.Context(), value))
			code, token := eu.depositWith("new")
			require.Equal(t, ok, code)
			return token
		}
		requireCode := func(want string, tokens ...string) (next string) {
			t.Helper()
			code, next := us.depositWith(tokens...)
			require.Equal(t, want, code)
			return next
		}
		older := write("first")
		require.NotEmpty(t, requireCode(ok, older))
		require.Empty(t, requireCode(ok), "a call without a token gets none")

		r.Cut("us")
		newer := write("second")
		requireCode(unavailable, newer)
		requireCode(unavailable, older, newer)
		requireCode(invalid, "no token")
		requireCode(aborted, "lost")

		time.AfterFunc(time.Second, r.Heal)
		requireCode(ok, newer)
		title, _, err := lastwriter.Titles.At(r.Region("us"), "form").Value(t.Context())
		require.NoError(t, err)
		require.Equal(t, "second", title)
	})
}
