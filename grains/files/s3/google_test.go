package s3

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// google is a transport that stands in for Google Cloud Storage, without a network. It has one object.
type google struct {
	failAt      int // the PUT that gets a 503, counted from 1
	noMultipart bool
	puts        int
	parts       [3][]byte
	object      []byte
}

func (g *google) open(t *testing.T) *Bucket {
	return open(t, Config{Endpoint: "https://storage.googleapis.com", Bucket: "files", Region: "auto", AccessKey: "a", SecretKey: "s", Transport: g})
}

func (g *google) RoundTrip(r *http.Request) (*http.Response, error) {
	query := r.URL.Query()
	switch {
	case query.Has("uploads") && g.noMultipart:
		return answer(http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>")
	case query.Has("uploads"):
		return answer(http.StatusOK, "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodPost:
		g.object = bytes.Join(g.parts[:], nil)
		return answer(http.StatusOK, "<CompleteMultipartUploadResult><Bucket>files</Bucket></CompleteMultipartUploadResult>")
	}

	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	if err := context.Cause(r.Context()); err != nil {
		return nil, err
	}

	g.puts++
	if g.puts == g.failAt {
		return answer(http.StatusServiceUnavailable, "")
	}
	if number, err := strconv.Atoi(query.Get("partNumber")); err == nil {
		g.parts[number-1] = body
	} else {
		g.object = body
	}
	return answer(http.StatusOK, "")
}

// pause is an empty reader that takes its time.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

func TestAnUploadToGoogleSurvivesAnErrorAndAPause(t *testing.T) {
	large := make([]byte, 2*partSize+5)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)

	synctest.Test(t, func(t *testing.T) {
		for _, content := range [][]byte{large[:10], large[:partSize], large} {
			for _, size := range []int64{int64(len(content)), -1} {
				g := &google{failAt: 1}
				slow := io.MultiReader(bytes.NewReader(content[:5]), pause(40*time.Second), bytes.NewReader(content[5:]))
				require.NoError(t, g.open(t).Put(t.Context(), "c/n", slow, size))
				require.True(t, bytes.Equal(content, g.object), "%d bytes, declared as %d", len(content), size)
			}
		}

		g := &google{noMultipart: true}
		require.NoError(t, g.open(t).Put(t.Context(), "c/n", bytes.NewBuffer(large), int64(len(large))))
		require.True(t, bytes.Equal(large, g.object))
	})
}

func TestABrokenUploadToGoogleStoresNoObject(t *testing.T) {
	part := make([]byte, partSize+5)
	for size, content := range map[int64]io.Reader{
		-1:           io.MultiReader(bytes.NewReader(part), iotest.ErrReader(io.ErrUnexpectedEOF)),
		partSize + 6: bytes.NewReader(part),
	} {
		g := &google{}
		require.ErrorIs(t, g.open(t).Put(t.Context(), "c/n", content, size), io.ErrUnexpectedEOF)
		require.Nil(t, g.object)
	}
}
