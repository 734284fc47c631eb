package bodies

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// onePipe is a listener with one connection.
type onePipe chan net.Conn

func (l onePipe) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l onePipe) Close() error {
	close(l)
	return nil
}
func (onePipe) Addr() net.Addr { return &net.TCPAddr{} }

func TestABodyHasItsTime(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		reads      bool
		each, want int // bytes a second, of 200,000; status
	}{
		"it never comes":         {true, 0, 400},
		"nobody reads it":        {false, 0, 200},
		"it trickles":            {true, 1, 400},
		"it takes over a minute": {true, 2000, 200},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &http.Server{Handler: InTime(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !c.reads {
					return
				}

				_, err := io.ReadAll(r.Body)
				if err == nil { // the time of the body is no limit for the answer
					time.Sleep(time.Hour)
					err = r.Context().Err()
				}

				if err != nil {
					w.WriteHeader(http.StatusBadRequest)
				}
			}), time.Minute)}

			near, far := net.Pipe()
			l := make(onePipe, 1)
			l <- far
			go func() { _ = server.Serve(l) }()

			go func() {
				_, err := fmt.Fprint(near, "POST / HTTP/1.1\r\nHost: silo\r\nContent-Length: 200000\r\n\r\n")
				for sent := 0; err == nil && c.each > 0 && sent < 200_000; sent += c.each {
					time.Sleep(time.Second)
					_, err = io.WriteString(near, strings.Repeat("x", c.each))
				}
			}()

			began := time.Now()
			answer, err := http.ReadResponse(bufio.NewReader(near), nil)
			require.NoError(t, err, name)
			require.Equal(t, c.want, answer.StatusCode, name)
			require.Equal(t, c.each < 1024, time.Since(began) < 2*time.Minute, name)
			require.NoError(t, near.Close())
			require.NoError(t, server.Shutdown(context.Background()))

			time.Sleep(time.Minute)
		})
	}
}

func TestUploadedFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	r := httptest.NewRequest("POST", "/", strings.NewReader("--b\r\nContent-Disposition: form-data; name=f; filename=a\r\n\r\nsome text\r\n--b--\r\n"))
	r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
	files := func() []os.DirEntry {
		all, _ := os.ReadDir(dir)
		return all
	}

	InTime(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		require.NoError(t, r.ParseMultipartForm(1))
		require.Len(t, files(), 1)
	}), time.Minute).ServeHTTP(httptest.NewRecorder(), r)

	require.Empty(t, files())
}
