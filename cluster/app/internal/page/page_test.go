package page

import (
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// build has files whose text is their name and a version.
func build(t *testing.T, version string) http.Handler {
	files := fstest.MapFS{}
	for _, name := range strings.Fields(`index.html martinelli-sw.js logo.png help/index.html .env .git/config .well-known/security.txt
		assets/index-Bx1.js assets/node-1f.wasm assets/node-1f.wasm.br`) {
		files[name] = &fstest.MapFile{Data: []byte(name + version)}
	}

	h, err := New(files)
	require.NoError(t, err)
	return h
}

func ask(h http.Handler, method, path string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, nil)
	w := httptest.NewRecorder()

	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}

	h.ServeHTTP(w, r)
	return w
}

func TestWhichFileAnswers(t *testing.T) {
	t.Parallel()

	const never, forGood = "no-cache", "public, max-age=31536000, immutable"
	h := build(t, "")
	for _, c := range []struct{ path, accept, file, cache string }{
		{"/", "", "index.html", never},
		{"/index.html", "", "index.html", never},
		{"/martinelli-sw.js", "", "martinelli-sw.js", never},
		{"/logo.png", "text/html", "logo.png", never},
		{"/help/", "", "help/index.html", never},
		{"/.well-known/security.txt", "", ".well-known/security.txt", never},
		{"/assets/index-Bx1.js", "", "assets/index-Bx1.js", forGood},
		{"/lists/7", "", "index.html", never},
		{"/users/ada.lovelace", "text/html,*/*", "index.html", never},
		{"/missing.js", "*/*", "", never},
		{"/assets/index-old.js", "text/html", "", never},
		{"/assets/", "text/html", "", never},
		{"/.env", "", "", never},
		{"/.git/config", "", "index.html", never},
	} {
		got := ask(h, "GET", c.path, "Accept", c.accept)
		require.Equal(t, c.cache, got.Header().Get("Cache-Control"), c.path)
		if c.file == "" {
			require.Equal(t, http.StatusNotFound, got.Code, c.path)
			continue
		}

		require.Equal(t, http.StatusOK, got.Code, c.path)
		require.Equal(t, c.file, got.Body.String(), c.path)
		require.Equal(t, "nosniff", got.Header().Get("X-Content-Type-Options"))
	}

	require.Equal(t, "text/html; charset=utf-8", ask(h, "GET", "/lists/7").Header().Get("Content-Type"))
	require.Equal(t, http.StatusMethodNotAllowed, ask(h, "POST", "/lists/7").Code)
}

// failing is a file system whose files cannot be read once broken is set.
type failing struct {
	fstest.MapFS
	broken *bool
}

type unreadable struct {
	fs.File
	io.Seeker
}

func (unreadable) Read([]byte) (int, error) { return 0, fs.ErrInvalid }

func (f failing) Open(name string) (fs.File, error) {
	file, err := f.MapFS.Open(name)
	if err == nil && *f.broken {
		file = unreadable{file, file.(io.Seeker)}
	}
	return file, err
}

func TestAFailedReadAbortsTheResponse(t *testing.T) {
	t.Parallel()

	files := failing{fstest.MapFS{index: {Data: []byte("the page")}}, new(bool)}
	h, err := New(files)
	require.NoError(t, err)
	*files.broken = true
	require.PanicsWithValue(t, http.ErrAbortHandler, func() { ask(h, "GET", "/") })
}

func TestCompressedTwin(t *testing.T) {
	t.Parallel()
	h := build(t, "")
	for accepted, coding := range map[string]string{"gzip, deflate, br, zstd": "br", "BR;q=0.5": "br", "br;q=0": "", "gzip, brick": "", "": ""} {
		got := ask(h, "GET", "/assets/node-1f.wasm", "Accept-Encoding", accepted)
		require.Equal(t, strings.TrimSuffix("assets/node-1f.wasm."+coding, "."), got.Body.String(), accepted)
		require.Equal(t, coding, got.Header().Get("Content-Encoding"), accepted)
		require.Equal(t, "application/wasm", got.Header().Get("Content-Type"))
		require.Equal(t, "Accept-Encoding", got.Header().Get("Vary"))
	}
}

func TestBrowsersGetEachNewBuild(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"/", "/martinelli-sw.js"} {
		etag := ask(build(t, "1"), "GET", path).Header().Get("ETag")
		require.Equal(t, http.StatusNotModified, ask(build(t, "1"), "GET", path, "If-None-Match", etag).Code)
		require.Equal(t, http.StatusOK, ask(build(t, "2"), "GET", path, "If-None-Match", etag).Code)
	}
}
