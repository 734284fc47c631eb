package live_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// notes has two pages of keys, and two of records under oddKey.
type notes struct{}

const oddKey = "<b>a</b> &\xff"

func (notes) Kinds(context.Context) ([]live.Kind, error) {
	return []live.Kind{{Name: "shop.Note", Is: "grain"}}, nil
}

func (notes) Keys(_ context.Context, _, _, from string) (live.KeyPage, error) {
	if from == "" {
		return live.KeyPage{Keys: []string{""}, Next: url.QueryEscape(oddKey)}, nil
	}
	return live.KeyPage{Keys: []string{url.QueryEscape(from)}}, nil
}

func (notes) Records(_ context.Context, _, key string, skip int) (live.RecordPage, error) {
	if key != oddKey {
		return live.RecordPage{}, live.BadQuery{Cause: errors.New("that is no key")}
	}
	all := []json.RawMessage{[]byte(`{"is":"txn.State","state":"text","value":{"body":"<b>hi</b>"}}`), []byte(`{"is":"unknown","problem":"no schema","encoded":"AQ=="}`)}
	return live.RecordPage{Records: all[skip : skip+1], More: skip == 0}, nil
}

func TestValuesInChromium(t *testing.T) {
	ctx, cancel := context.WithTimeout(browser.Need(t), time.Minute)
	defer cancel()
	server := httptest.NewServer(http.StripPrefix("/admin", live.HandlerWith(live.Guard{Loopback: true}, nil, notes{})))
	defer server.Close()
	p, err := browser.New(t).Open(ctx, server.URL+"/admin/live/values.html")
	require.NoError(t, err)
	require.NoError(t, p.Wait(ctx, `document.body.innerText.includes("(the empty key)")`))
	for _, step := range [][2]string{
		{"#keys > button", "<b>a</b> &"}, {"#keys .scroll button", `"body": "<b>hi</b>"`}, {"#records button", "AQ=="}, {"#show", "that is no key"},
	} {
		require.Empty(t, p.Errors())
		require.NoError(t, p.Eval(ctx, `!document.querySelector('`+step[0]+`').click()`, new(bool)))
		require.NoError(t, p.Wait(ctx, `document.body.innerText.includes('`+step[1]+`') && !document.querySelector("b")`))
	}
}
