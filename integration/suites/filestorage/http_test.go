package filestorage

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
)

// pipes is a listener in memory.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, open := <-p; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	p <- far
	return near, nil
}

func (p pipes) Close() error {
	close(p)
	return nil
}

func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

// web is a silo with Silo.API behind a real HTTP server, whose own limits of time are short. Everybody reads the photos of
// others, and writes those below its own name.
type web struct {
	*testing.T
	silo   *silo.Silo
	bucket *bucket
	client *http.Client
	banned atomic.Bool
}

func serve(t *testing.T, served ...string) *web {
	w := &web{T: t, bucket: newBucket(t)}
	own := func(_ context.Context, r rules.Request[string]) (bool, error) {
		return strings.HasPrefix(r.Key, r.Principal+"/") && !w.banned.Load(), nil
	}
	ownAlbum := func(_ context.Context, r rules.Request[Page]) (bool, error) { return r.Key.Album == r.Principal, nil }
	w.silo = graintest.StartWith(t, graintest.Config{Grains: Grains(), Files: w.bucket, Rules: []rules.Rule{
		rules.Read(Photos, rules.SignedIn), rules.Write(Photos, own), rules.Read(Scans, ownAlbum), rules.Write(Scans, ownAlbum),
	}}).Silo(0)
	who := func(r *http.Request) (string, error) { return r.Header.Get("User"), nil }
	api := w.silo.API(who, silo.APIConfig{Serve: served, Origins: []string{"https://friend.example"}, MaxBody: 100, Timeout: time.Second})
	server := &http.Server{Handler: api, ReadTimeout: 5 * time.Second, WriteTimeout: 5 * time.Second}
	listener := make(pipes)
	go func() { _ = server.Serve(listener) }()
	w.client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: listener.dial}}
	t.Cleanup(func() {
		require.NoError(t, server.Close())
		time.Sleep(time.Second) // the server lingers after an unread body
	})

	return w
}

// send makes a request such as "GET /files/photos/k" as ada. Headers are names, each followed by its value.
func (w *web) send(line string, body io.Reader, headers ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(line, " ")
	r, err := http.NewRequestWithContext(w.Context(), method, "http://silo"+path, body)
	if err != nil {
		return nil, err
	}

	r.Header.Set("User", "ada")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}

	return w.client.Do(r)
}

func (w *web) want(status int, line, body string, headers ...string) (http.Header, string) {
	w.Helper()
	response, err := w.send(line, strings.NewReader(body), headers...)
	require.NoError(w, err, line)
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	require.NoError(w, err, line)
	require.Equal(w, status, response.StatusCode, "%s %q: %.300s", line, headers, answer)

	return response.Header, string(answer)
}

func TestAnUploadCanBeCheckedWithoutItsBytes(t *testing.T) {
	simulated(t, func(t *testing.T) {
		w := serve(t, "photos")
		check := func(status int, key, size string) string {
			_, answer := w.want(status, "PUT /files/photos/"+key, "", "Martinelli-Check-Size", size, "If-Match", `"never"`)
			return answer
		}

		check(204, "ada/k", "1048576")
		w.want(404, "GET /files/photos/ada/k", "")
		require.Zero(t, used(t, w.silo, "ada"))
		require.Contains(t, check(413, "ada/k", "1048577"), "TooLarge")

		check(403, "bob/k", "1")
		check(400, "ada/k", "-1")

		for _, key := range []string{"ada/1", "ada/2", "ada/3"} {
			put(t, w.silo, key, string(noise(1<<20)))
		}

		require.Contains(t, check(413, "ada/k", "1"), "FileQuota")
		check(204, "ada/1", "1048576")
	})
}

func TestRangesAndConditions(t *testing.T) {
	simulated(t, func(t *testing.T) {
		w := serve(t, "photos")
		const get, put, remove = "GET /files/photos/ada%2Fk", "PUT /files/photos/ada/k", "DELETE /files/photos/-?key=ada/k"
		_, answer := w.want(404, get, "")
		require.Contains(t, answer, "NoFile")

		w.want(412, put, "x", "If-Match", "*")
		header, answer := w.want(201, put, "0123456789", "If-None-Match", "*", "Content-Type", "text/plain")
		etag := header.Get("ETag")
		var told files.Info
		require.NoError(t, json.Unmarshal([]byte(answer), &told))
		stored, err := Photos.At(w.silo, "ada/k").Stat(t.Context())
		require.NoError(t, err)
		require.Equal(t, []any{int64(10), "text/plain", etag, "ada"}, []any{told.Size, told.Type, `"` + stored.Tag + `"`, stored.Owner})

		for _, r := range []struct {
			status  int
			content string
			headers []string
		}{
			{200, "0123456789", nil},
			{206, "234", []string{"Range", "bytes=2-4"}},
			{206, "89", []string{"Range", "bytes=-2", "If-Range", etag}},
			{200, "0123456789", []string{"Range", "bytes=-2", "If-Range", `"other"`}},
			{200, "0123456789", []string{"Range", "bytes=0-1,4-5"}},
			{304, "", []string{"If-None-Match", etag}},
			{412, "", []string{"If-Match", `"other"`}},
		} {
			_, answer := w.want(r.status, get, "", r.headers...)
			assert.Equal(t, r.content, answer, r.headers)
		}

		w.want(416, get, "", "Range", "bytes=10-")
		header, _ = w.want(200, "HEAD /files/photos/ada/k", "")
		require.Equal(t, []string{"10", etag, "private, no-cache"}, []string{header.Get("Content-Length"), header.Get("ETag"), header.Get("Cache-Control")})

		w.want(412, put, "x", "If-None-Match", "*")
		w.want(400, put, "x", "Content-Range", "bytes 0-0/10")
		before := stored.Time.Add(-time.Second).Format(http.TimeFormat)
		w.want(412, put, "x", "If-Unmodified-Since", before)
		w.want(412, remove, "", "If-Unmodified-Since", before)
		w.want(200, put, "x", "If-Match", `"other", `+etag, "If-Unmodified-Since", before)
		header, _ = w.want(200, get, "")
		w.want(200, put, "x", "If-Unmodified-Since", header.Get("Last-Modified"))
		w.want(200, put, "x", "If-Unmodified-Since", "no date")
		w.want(412, remove, "", "If-Match", etag)
		w.want(204, remove, "")
		w.want(404, get, "")
	})
}

func TestNoDownloadRunsAsAPage(t *testing.T) {
	simulated(t, func(t *testing.T) {
		w := serve(t, "*")
		const plain = "application/octet-stream"
		for given, want := range map[string][2]string{
			"image/png":                                     {"image/png", "inline"},
			"text/plain; charset=utf-8":                     {"text/plain; charset=utf-8", "attachment"},
			`image/png; x=",text/html"`:                     {"image/png", "inline"},
			"video/webm;codecs=vp8,opus":                    {"video/webm", "attachment"},
			"video/mp4; codecs=avc1.42001f, mp4a.40.2; x=y": {"video/mp4; x=y", "attachment"},
			"image/png;x=,text/html":                        {"image/png", "inline"},
			"image/svg+xml":                                 {plain, "attachment"},
			"text/html":                                     {plain, "attachment"},
			"text/javascript":                               {plain, "attachment"},
			"video/x+xml":                                   {plain, "attachment"},
			"multipart/x-mixed-replace":                     {plain, "attachment"},
			"application/x-never-seen-it":                   {plain, "attachment"},
		} {
			w.want(201, "PUT /files/photos/ada/a%22%0D%0Ab", "<script>alert(1)</script>", "Content-Type", given)
			header, _ := w.want(200, "GET /files/photos/ada/a%22%0D%0Ab", "")
			assert.Equal(t, want[0], header.Get("Content-Type"), given)
			assert.Equal(t, want[1]+"; filename*=utf-8''a%22%0D%0Ab", header.Get("Content-Disposition"), given)
			assert.Equal(t, "nosniff", header.Get("X-Content-Type-Options"))
			assert.Equal(t, "default-src 'none'; sandbox", header.Get("Content-Security-Policy"))

			w.want(204, "DELETE /files/photos/ada/a%22%0D%0Ab", "")
		}

		w.want(400, "PUT /files/photos/ada/k", "x", "Content-Type", "image/png,text/html")
	})
}

func TestRequestsThatAreRefused(t *testing.T) {
	simulated(t, func(t *testing.T) {
		w := serve(t, "files:photos")
		mebibyte := string(noise(1 << 20))
		w.want(201, "PUT /files/photos/ada/1", mebibyte)
		w.want(200, "GET /files/photos/ada/1", "", "User", "bob")
		w.want(403, "GET /files/photos/ada/1", "", "User", "")
		w.want(403, "HEAD /files/photos/ada/absent", "", "User", "")
		w.want(403, "PUT /files/photos/ada/1", "x", "User", "bob")
		w.want(403, "DELETE /files/photos/ada/1", "", "User", "bob")
		w.want(403, "DELETE /files/photos/ada/1", "", "Origin", "https://stranger.example")
		header, _ := w.want(204, "OPTIONS /files/photos/ada/1", "", "Origin", "https://friend.example")
		require.Contains(t, header.Get("Access-Control-Allow-Methods"), "PUT")

		w.want(404, "GET /files/scans/ada,1", "")
		w.want(404, "GET /variables/files:photos/ada%2F1", "")
		w.want(404, "POST /grains/files:photos/ada%2F1/Get", "")
		w.want(405, "POST /files/photos/ada/1", "x")
		w.want(400, "GET /files/photos/ada/1?size=2", "")
		w.want(400, "GET /files/photos/", "")

		_, answer := w.want(413, "PUT /files/photos/ada/2", mebibyte+"x")
		require.Contains(t, answer, "TooLarge")
		w.want(201, "PUT /files/photos/ada/2", mebibyte)
		w.want(201, "PUT /files/photos/ada/3", mebibyte)
		_, answer = w.want(413, "PUT /files/photos/ada/4", "x")
		require.Contains(t, answer, "FileQuota")

		w.bucket.down.Store(true)
		header, answer = w.want(503, "GET /files/photos/ada/1", "")
		require.Empty(t, header.Get("ETag"))
		require.NotContains(t, answer, "secret")

		w.bucket.down.Store(false)
		for _, path := range holding(t, w.bucket.dir, mebibyte) {
			require.NoError(t, os.WriteFile(path, []byte(mebibyte[:1<<20-1]+"?"), 0o600))
		}

		response, err := w.send("GET /files/photos/ada/1", nil)
		require.NoError(t, err)
		_, err = io.ReadAll(response.Body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF, "damaged bytes never arrive whole")

		_, answer = w.want(500, "GET /files/photos/ada/1", "", "Range", "bytes=786432-")
		require.Contains(t, answer, "FileDamaged", "nor in two parts")

		for _, path := range holding(t, w.bucket.dir, mebibyte[:1<<20-1]) {
			require.NoError(t, os.WriteFile(path, []byte(mebibyte), 0o600))
		}

		header, answer = w.want(200, "GET /files/photos/ada/1", "")
		require.True(t, answer == mebibyte, "the file was repaired")
		require.Equal(t, "1048576", header.Get("Martinelli-File-Size"))
	})
}

// unsized is middleware that drops the Content-Length, as compression does.
type unsized struct{ http.ResponseWriter }

func (u unsized) WriteHeader(status int) {
	u.Header().Del("Content-Length")
	u.ResponseWriter.WriteHeader(status)
}

type unwrapping struct{ unsized }

func (u unwrapping) Unwrap() http.ResponseWriter { return u.ResponseWriter }

func TestAFailedDownloadIsAborted(t *testing.T) {
	simulated(t, func(t *testing.T) {
		b := newBucket(t)
		content := string(noise(1 << 20))
		s := graintest.StartWith(t, graintest.Config{Grains: Grains(), Files: b}).Silo(0)
		api := s.API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"photos"}})
		for name, middleware := range map[string]http.HandlerFunc{
			"without Unwrap": func(w http.ResponseWriter, r *http.Request) { api.ServeHTTP(unsized{w}, r) },
			"with recovery": func(w http.ResponseWriter, r *http.Request) {
				defer func() { _ = recover() }()
				api.ServeHTTP(unwrapping{unsized{w}}, r)
			},
		} {
			for _, version := range []int{1, 2} {
				put(t, s, "k", content)
				require.NoError(t, os.Truncate(holding(t, b.dir, content)[0], 1<<19))
				var protocols http.Protocols
				protocols.SetHTTP1(version == 1)
				protocols.SetUnencryptedHTTP2(version == 2)
				server := &http.Server{Handler: middleware, Protocols: &protocols}
				listener := make(pipes)
				go func() { _ = server.Serve(listener) }()
				response, err := (&http.Client{Transport: &http.Transport{Protocols: &protocols, DialContext: listener.dial}}).Get("http://silo/files/photos/k")
				require.NoError(t, err)
				require.Equal(t, []int{200, version}, []int{response.StatusCode, response.ProtoMajor})

				_, err = io.ReadAll(response.Body)
				assert.Error(t, err, "%s, HTTP/%d", name, version)
				require.NoError(t, errors.Join(response.Body.Close(), server.Close()))
			}
		}
	})
}

// A directory buffers little, so these do not take the memory of their principal.
func TestManyLargeUploadsAtOnce(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := graintest.Start(t, 1, Grains()).Silo(0)
		api := s.API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"scans"}})
		var all sync.WaitGroup
		for i := range 90 {
			all.Go(func() { // An upload of unknown length counts like the largest.
				w := httptest.NewRecorder()
				api.ServeHTTP(w, httptest.NewRequest("PUT", fmt.Sprint("/files/scans/ada,", i), slow{strings.NewReader("bytes")}))
				assert.Equal(t, 201, w.Code, w.Body)
			})
		}

		all.Wait()
	})
}

// slow pauses before each read.
type slow struct{ io.Reader }

func (s slow) Read(p []byte) (int, error) {
	time.Sleep(100 * time.Millisecond)
	return s.Reader.Read(p)
}

func TestOnlyAStallEndsALongTransfer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		w := serve(t, "*")
		scan := noise(3 << 20)
		response, err := w.send("PUT /files/scans/ada,1", slow{bytes.NewReader(scan)})
		require.NoError(t, err)
		require.Equal(t, 201, response.StatusCode)
		require.NoError(t, response.Body.Close())

		response, err = w.send("GET /files/scans/ada,1", nil)
		require.NoError(t, err)
		var got bytes.Buffer
		_, err = io.Copy(struct{ io.Writer }{&got}, slow{response.Body})
		require.NoError(t, err)
		require.True(t, bytes.Equal(scan, got.Bytes()))

		// Each of these ends an upload whose first bytes are stored.
		for name, end := range map[string]func(*io.PipeWriter){
			"a stall":           func(*io.PipeWriter) { time.Sleep(time.Minute) },
			"a lost connection": func(to *io.PipeWriter) { to.CloseWithError(errors.New("lost")) },
			"Revoke":            func(*io.PipeWriter) { require.NoError(t, w.silo.Revoke(t.Context(), "ada")) },
			"a lost right": func(to *io.PipeWriter) {
				w.banned.Store(true)
				to.Close()
			},
		} {
			from, to := io.Pipe()
			ended := make(chan bool)
			go func() {
				response, err := w.send("PUT /files/photos/ada/k", io.MultiReader(iotest.OneByteReader(strings.NewReader("leftover")), from))
				ended <- err != nil || response.Body.Close() == nil && response.StatusCode >= 400
			}()

			time.Sleep(time.Second)
			require.Len(t, holding(t, w.bucket.dir, "leftover"), 1, name)
			end(to)
			time.Sleep(time.Second)
			require.Empty(t, holding(t, w.bucket.dir, "leftover"), name)
			require.Zero(t, used(t, w.silo, "ada"), name)

			to.Close()
			require.True(t, <-ended, name)
			w.banned.Store(false)
		}

		response, err = w.send("GET /files/scans/ada,1", nil)
		require.NoError(t, err)
		require.NoError(t, w.silo.Revoke(t.Context(), "ada"))
		_, err = io.ReadAll(response.Body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}
