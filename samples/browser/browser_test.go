//go:build !js

package browser_test

import (
	"bytes"
	"context"
	"image/png"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/wasm"
	"github.com/martinelli-go/martinelli/samples/browser"
)

func TestMissingChromium(t *testing.T) {
	t.Setenv(browser.PathVariable, filepath.Join(t.TempDir(), "none"))
	_, err := browser.Start(t.Context(), browser.Config{Profile: t.TempDir()})
	require.ErrorIs(t, err, browser.ErrNotFound)
}

const form = `<!doctype html>
<form onsubmit="out.innerText = 'sent ' + words.value; return false"><input id="words"></form>
<input id="file" type="file" onchange="files[0].text().then(text => out.innerText = text)">
<p id="out"></p>
<button style="margin-top: 3000px" onclick="out.innerText = 'clicked ' + event.isTrusted">far down</button>`

func TestPage(t *testing.T) {
	ctx := browser.Need(t)
	b := browser.New(t)
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "index.html"), []byte(form), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "note"), []byte("a note"), 0o600))
	server := httptest.NewServer(browser.Handler(dir))
	defer server.Close()
	p, err := b.Open(ctx, server.URL)
	require.NoError(t, err)

	require.NoError(t, p.Type(ctx, "#words", "Rosé\n"))
	require.NoError(t, p.Wait(ctx, `out.innerText == "sent Rosé"`))
	require.NoError(t, p.SetFiles(ctx, "#file", filepath.Join(dir, "note")))
	require.NoError(t, p.Wait(ctx, `out.innerText == "a note"`))
	require.NoError(t, p.Click(ctx, "button"))
	text, err := p.Text(ctx, "#out")
	require.NoError(t, err)
	require.Equal(t, "clicked true", text)

	var sum int
	require.NoError(t, p.Eval(ctx, "Promise.resolve(1 + 2)", &sum))
	require.Equal(t, 3, sum)
	var thrown *browser.ScriptError
	require.ErrorAs(t, p.Eval(ctx, `Promise.reject(new Error("no"))`, nil), &thrown)
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, p.Wait(short, "false"), context.DeadlineExceeded)

	require.NoError(t, p.Eval(ctx, `console.log("fine", 1); console.error("bad"); globalThis.old = true`, nil))
	require.Equal(t, []string{"fine 1", "bad"}, p.Console())
	require.Equal(t, []string{"bad"}, p.Errors())

	shot, err := p.Screenshot(ctx)
	require.NoError(t, err)
	_, err = png.Decode(bytes.NewReader(shot))
	require.NoError(t, err)

	require.NoError(t, p.Reload(ctx))
	var old bool
	require.NoError(t, p.Eval(ctx, `"old" in globalThis`, &old))
	require.False(t, old)

	require.NoError(t, b.Restart(ctx))
	require.ErrorIs(t, p.Wait(ctx, "false"), browser.ErrGone)
	_, err = b.Open(ctx, server.URL)
	require.NoError(t, err)
}

func TestProgram(t *testing.T) {
	ctx := browser.Need(t)
	dir := t.TempDir()
	require.NoError(t, wasm.Build(ctx, "./testdata/echo", dir))
	server := httptest.NewServer(browser.Handler(dir))
	defer server.Close()

	p, err := browser.New(t).Open(ctx, browser.WithArgs(server.URL, "a b", "c&d"))
	require.NoError(t, err)
	var code int
	require.NoError(t, p.Eval(ctx, "exited", &code))
	require.Equal(t, 3, code)
	require.Equal(t, []string{"a b", "c&d"}, p.Console())
}
