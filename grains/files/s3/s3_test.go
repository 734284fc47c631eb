package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

func TestWrongConfigsAreRefused(t *testing.T) {
	for why, c := range map[string]Config{
		"Config.Endpoint": {Endpoint: "127.0.0.1:1", Bucket: "files", AccessKey: "a", SecretKey: "s"},
		"without a path":  {Endpoint: "http://127.0.0.1:1/files", Bucket: "files", AccessKey: "a", SecretKey: "s"},
		"Config.Bucket":   {Endpoint: "http://127.0.0.1:1", AccessKey: "a", SecretKey: "s"},
		"no keys":         {Endpoint: "http://127.0.0.1:1", Bucket: "files", AccessKey: "a"},
	} {
		_, err := New(c)
		require.ErrorContains(t, err, why)
	}
}

// transport answers requests without a network.
type transport func(*http.Request) (*http.Response, error)

func (f transport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func behind(t *testing.T, f transport) *Bucket {
	return open(t, Config{Endpoint: "https://127.0.0.1:1", Bucket: "files", Region: "us-east-1", AccessKey: "a", SecretKey: "s", Transport: f})
}

func answer(status int, body string) (*http.Response, error) {
	header := http.Header{"Last-Modified": {time.Now().UTC().Format(http.TimeFormat)}}
	return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestAStalledUploadIsRepeatedAndASlowOneIsNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests []string
		b := behind(t, func(r *http.Request) (*http.Response, error) {
			defer r.Body.Close()

			var got bytes.Buffer
			defer func() { requests = append(requests, got.String()) }()

			for {
				if _, err := io.CopyN(&got, r.Body, 2); err != nil {
					return answer(http.StatusOK, "")
				}

				pause := time.After(uploadIdleTime - time.Second)
				if len(requests) == 0 {
					pause = nil
				}

				select {
				case <-pause:
				case <-r.Context().Done():
					return nil, context.Cause(r.Context())
				}
			}
		})
		require.NoError(t, b.Put(t.Context(), "c/n", bytes.NewBufferString("a portrait"), 10))
		require.Equal(t, []string{"a ", "a portrait"}, requests)
	})
}

func TestAResumedReadHasOnlyTheRest(t *testing.T) {
	for name, c := range map[string]struct {
		status     int
		body, want string
	}{
		"the range is ignored": {http.StatusOK, "a portrait", "portrait"},
		"nothing is left":      {http.StatusRequestedRangeNotSatisfiable, "<Error><Code>InvalidRange</Code></Error>", ""},
	} {
		b := behind(t, func(*http.Request) (*http.Response, error) { return answer(c.status, c.body) })
		content, err := b.Get(t.Context(), "c/n", 2)
		require.NoError(t, err, name)
		got, err := io.ReadAll(content)
		require.NoError(t, errors.Join(err, content.Close()), name)
		require.Equal(t, c.want, string(got), name)
	}
}

// seaweed starts SeaweedFS on loopback, and returns the Config of a bucket there.
func seaweed(t *testing.T) Config {
	if os.Getenv("MARTINELLI_S3") == "" {
		t.Skip("set MARTINELLI_S3=1, with the program weed of SeaweedFS in the PATH")
	}

	first, release, err := porttest.Reserve(8)
	require.NoError(t, err)
	t.Cleanup(release)
	dir := t.TempDir()
	const keys = `{"identities": [{"name": "test", "credentials": [{"accessKey": "access", "secretKey": "secret"}], "actions": ["Admin"]}]}`
	require.NoError(t, os.WriteFile(filepath.Join(dir, "keys.json"), []byte(keys), 0o600))

	args := []string{
		"server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-dir=" + dir, "-volume.max=100", "-master.volumeSizeLimitMB=100",
		"-s3", "-s3.config=keys.json", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock",
	}

	for i, part := range []string{"s3", "master", "volume", "filer"} {
		args = append(args, fmt.Sprintf("-%s.port=%d", part, first+2*i), fmt.Sprintf("-%s.port.grpc=%d", part, first+2*i+1))
	}

	var log bytes.Buffer
	weed := exec.Command("weed", args...)
	weed.Dir, weed.Env, weed.Stderr = dir, []string{"HOME=" + dir, "TMPDIR=" + dir}, &log
	require.NoError(t, weed.Start())

	t.Cleanup(func() {
		require.NoError(t, weed.Process.Kill())
		_ = weed.Wait()
		if t.Failed() {
			t.Logf("%s", log.Bytes()[max(0, log.Len()-2000):])
		}
	})

	c := Config{
		Endpoint:  fmt.Sprint("http://127.0.0.1:", first),
		Bucket:    "files",
		Prefix:    "/shop/",
		Region:    "us-east-1",
		AccessKey: "access",
		SecretKey: "secret",
	}

	b := open(t, c)
	require.Eventually(t, func() bool {
		_ = b.client.MakeBucket(t.Context(), c.Bucket, minio.MakeBucketOptions{}) // It may be there.
		return b.Put(t.Context(), "up", strings.NewReader("up"), 2) == nil
	}, 2*time.Minute, 200*time.Millisecond)

	require.NoError(t, b.Delete(t.Context(), "up"))
	return c
}

func open(t *testing.T, c Config) *Bucket {
	b, err := New(c)
	require.NoError(t, err)
	return b
}

// contents returns the objects of a bucket, and its unfinished uploads.
func contents(t *testing.T, b *Bucket) (names []string) {
	for o := range b.client.Client.ListObjects(t.Context(), b.name, minio.ListObjectsOptions{Recursive: true}) {
		require.NoError(t, o.Err)
		names = append(names, o.Key)
	}

	for u := range b.client.ListIncompleteUploads(t.Context(), b.name, "", true) {
		require.NoError(t, u.Err)
		names = append(names, u.Key)
	}

	return names
}

func TestSeaweedFS(t *testing.T) {
	config := seaweed(t)
	ctx := t.Context()
	b := open(t, config)
	large := make([]byte, 2*partSize+5)
	_, _ = rand.NewChaCha8([32]byte{}).Read(large)

	t.Run("bytes come back, and go", func(t *testing.T) {
		for _, content := range [][]byte{{}, large[:10], large[:partSize], large} {
			for _, size := range []int64{int64(len(content)), -1} {
				require.NoError(t, b.Put(ctx, "c/n", bytes.NewBuffer(content), size))
				require.Equal(t, []string{"shop/c/n"}, contents(t, b))
				for _, offset := range []int{0, len(content) / 2} {
					r, err := b.Get(ctx, "c/n", int64(offset))
					require.NoError(t, err)
					got, err := io.ReadAll(r)
					require.NoError(t, errors.Join(err, r.Close()))
					require.True(t, bytes.Equal(content[offset:], got), "%d bytes from %d", len(content), offset)
				}
				require.NoError(t, errors.Join(b.Delete(ctx, "c/n"), b.Delete(ctx, "c/n")))
				_, err := b.Get(ctx, "c/n", 0)
				require.ErrorIs(t, err, fs.ErrNotExist)
			}
		}
	})

	t.Run("the parts of a dead silo go", func(t *testing.T) {
		id, err := b.client.NewMultipartUpload(ctx, b.name, "shop/c/n", minio.PutObjectOptions{})
		require.NoError(t, err)
		_, err = b.client.PutObjectPart(ctx, b.name, "shop/c/n", id, 1, strings.NewReader("part"), 4, minio.PutObjectPartOptions{})
		require.NoError(t, err)
		require.Len(t, contents(t, b), 1)
		require.NoError(t, b.Delete(ctx, "c/n"))
		require.Empty(t, contents(t, b))
	})

	t.Run("a wrong key or bucket is no absent file", func(t *testing.T) {
		wrongKey, wrongBucket := config, config
		wrongKey.SecretKey = "other"
		wrongBucket.Bucket = "other"
		for _, c := range []Config{wrongKey, wrongBucket} {
			_, err := open(t, c).Get(ctx, "c/n", 0)
			require.Error(t, err)
			require.NotErrorIs(t, err, fs.ErrNotExist)
		}
	})

	t.Run("silos share it, and a restored cluster too", func(t *testing.T) {
		scans := files.Of("scans", files.Limits{})
		kinds := []grains.Kind{scans.Kind()}
		requireScan := func(at grains.Caller) {
			r, err := scans.At(at, "k").Open(ctx)
			require.NoError(t, err)
			got, err := io.ReadAll(r)
			require.NoError(t, errors.Join(err, r.Close()))
			require.True(t, bytes.Equal(large, got))
		}
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: kinds, Files: b})
		_, err := scans.At(c.Silo(0), "k").Put(ctx, bytes.NewReader(large), files.Options{})
		require.NoError(t, err)
		// minio-go takes this error for the end of a part.
		_, err = scans.At(c.Silo(1), "k").Put(ctx, io.MultiReader(bytes.NewReader(large), iotest.ErrReader(io.ErrUnexpectedEOF)), files.Options{})
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		require.Len(t, contents(t, b), 2, "the marker and the file")
		requireScan(c.Silo(2))

		backup, data := t.TempDir(), t.TempDir()
		_, err = c.Operator().Backup(ctx, backup, cluster.BackupOptions{})
		require.NoError(t, err)
		_, err = cluster.RestoreBackup(backup, data)
		require.NoError(t, err)
		restored, err := silo.Start(ctx, silo.Config{Grains: kinds, DataDir: data, Files: b, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer func() { require.NoError(t, restored.Stop(context.Background())) }()
		require.Len(t, contents(t, b), 4)
		require.NoError(t, scans.At(c.Silo(1), "k").Delete(ctx))
		require.Eventually(t, func() bool { return len(contents(t, b)) == 3 }, 2*time.Minute, 100*time.Millisecond)
		requireScan(restored)
	})

	t.Run("versions keep what is deleted", func(t *testing.T) {
		keeps, err := b.KeepsDeleted(ctx)
		require.NoError(t, err)
		require.False(t, keeps)
		for _, set := range []func(context.Context, string) error{b.client.EnableVersioning, b.client.SuspendVersioning} {
			require.NoError(t, set(ctx, b.name))
			keeps, err = b.KeepsDeleted(ctx)
			require.NoError(t, err)
			require.True(t, keeps)
		}
	})
}
